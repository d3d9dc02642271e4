package cli

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// With the settings of docs/billing/levels.md, Stripe bills level × time, and a late level corrects that. The page's SQL runs.
func TestRunBillsLevels(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	s := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "storage"}}})
	page := repository + "/docs/billing/levels.md"
	steps := blocks(t, page, "")
	configure(t, c, steps[0].text)
	hour := time.Now().UTC().Truncate(time.Hour).Add(-4 * time.Hour)
	level := func(value int, after time.Duration) {
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_1', 'storage', $1, $2)`, value, hour.Add(after))
	}
	bills := func(want string) {
		t.Helper()
		c.run("run", "--once").wants(exitOK)
		if usage := s.Usage(); len(usage) != 1 || usage[0].Value.String() != want {
			t.Fatalf("want %s, but Stripe bills %v", want, usage)
		}
	}
	level(3, 40*time.Minute)
	level(0, 150*time.Minute)
	bills("5.5")
	level(1, 2*time.Hour)
	bills("4.5")
	c.run("usage", "audit").wants(exitOK, "agrees")

	db.Exec(t, `UPDATE weir.windows SET total = total + 1`)
	c.run("usage", "audit").wants(exitFindings, "DRIFT", "1 series differ")
	for _, step := range steps[1:] {
		if step.language == "yaml" {
			configure(t, c, step.text)
			c.run("run", "--once").wants(exitOK)
		} else {
			db.Exec(t, step.text)
		}
	}
}
