package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// confirmUsage previews a command, and then runs it with the preview's token.
func confirmUsage(c *cli, args ...string) *result {
	var preview struct{ Token string }
	c.run(append(args, "--json")...).json(&preview)
	return c.run(append(args, "--yes", "--token", preview.Token, "--reason", "a test")...)
}

// After a wrong maximum is corrected, Stripe bills a true higher one. Held usage fails weir doctor until it is written off.
func TestUsageIsCorrectedAndWrittenOff(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "seats"}}})
	configure(t, c, `usage: {meters: {seats: {aggregate: max, repeat: false}}}`)
	hour := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	db.Exec(t, `INSERT INTO weir.edges VALUES ('cus_1', $1), ('cus_1', $2)`, hour, hour.Add(time.Hour))
	bills := func(want string) {
		t.Helper()
		c.run("run", "--once").wants(exitOK)
		if usage := stripe.Usage(); len(usage) != 1 || usage[0].Value.String() != want {
			t.Fatalf("want %s, Stripe bills %+v", want, usage)
		}
	}
	happens(t, db, hour, "seats", "10", "1000")
	bills("1000")
	correct := []string{"usage", "correct", "--tenant", "cus_1", "--meter", "seats", "--at", hour.Add(time.Minute).Format(time.RFC3339), "--to"}
	c.run(append(correct, "1e999999999")...).wants(exitUsage, "--to")
	c.run(append(correct, "2000")...).wants(exitFailed, "no window has a higher maximum")
	c.run(append(correct, "10")...).wants(exitOK, "Nothing was changed")
	c.run(append(correct, "10", "--yes", "--token", "stale", "--reason", "a test")...).wants(exitFailed)
	bills("1000")
	confirmUsage(c, append(correct, "10")...).wants(exitOK, "The maximum is corrected")
	happens(t, db, hour, "seats", "12")
	happens(t, db, hour, "seets", "3")
	bills("12")

	c.run("doctor").wants(exitFindings, "held on meter seets", "(unknown_meter)", "weir usage write-off --held unknown_meter")
	c.run("usage", "write-off", "--held", "unknown_meter").wants(exitOK, "seets", "Nothing was changed")
	c.run("usage", "write-off").wants(exitUsage, "nothing is selected")
	c.run("usage", "write-off", "--meter", "seats").wants(exitFailed, "no held usage matches")
	confirmUsage(c, "usage", "write-off", "--meter", "seets").wants(exitOK, "unknown_meter", "is written off")
	c.run("usage", "status").wants(exitOK, "No counted usage is waiting")
	c.run("usage", "audit").wants(exitOK)
	c.run("operations").wants(exitOK, "usage correct", "usage write-off", "meter seets")

	var series int
	if err := db.Pool().QueryRow(t.Context(), `SELECT max_series FROM weir.meters`).Scan(&series); err != nil || series != 100 {
		t.Errorf("want 100 series for a meter of a Stripe lane, got %d, %v", series, err)
	}
	configure(t, c, `usage: {meters: {seats: {aggregate: max, repeat: false, dimensions: [region], max_series: 500}}}`)
	if r := c.run("doctor"); !strings.Contains(r.stdout, "Stripe takes only 100") {
		t.Errorf("weir doctor doesn't warn of 500 series:\n%s", r.stdout)
	}
}

// A flush for a tenant that doesn't exist isn't a success, and a change of mode counts the windows of attached tables.
func TestFlushAndModeTellTheTruth(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `CREATE TABLE public.requests (account text, at timestamptz); INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('api', 'sum', 'test', '1 day')`)
	c.run("usage", "attach", "public.requests", "--name", "api", "--map", "tenant_key=account", "--apply").wants(exitOK)
	db.Exec(t, `INSERT INTO public.requests SELECT 'acme', timestamptz '2026-03-10Z' + n * interval '1 hour' FROM generate_series(1, 50) n`)
	counter := &count.Counter{DB: db.Pool(), Interval: 10 * time.Millisecond}
	done := make(chan struct{})
	go func() { defer close(done); counter.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	pgtest.Eventually(t, time.Minute, func() bool { return counter.Status().Rows == 50 })

	c.run("usage", "mode", "live").wants(exitOK, "api    test  live  50")
	c.run("usage", "flush", "--tenant", "acne").wants(exitFailed, `tenant "acne" has no usage`)
	c.run("usage", "flush", "--tenant", "acme").wants(exitOK, "All usage of acme")
}
