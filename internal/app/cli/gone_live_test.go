package cli

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Two items of test mode are accepted, and the lane gets its live key before they are confirmed.
func TestItemsFromBeforeGoingLiveRaiseNothing(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	send := func(mode string) {
		db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 'acme', 'request:' || i, $1,
       jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', 100, 'timestamp', now() - interval '3 hours')
  FROM generate_series(1, 2) i`, mode)
		c.env = override(c.env, []string{"WEIR_STRIPE_KEY=sk_" + mode + "_weir", "WEIR_HOME=production"})
		c.run("run", "--once").wants(exitOK, "accepted=2")
	}
	send("test")
	configure(t, c, "reconcile: {interval: 1ms, grace: 1ms}")
	send("live")
	db.Exec(t, `UPDATE weir.reconcilers SET next_pass_at = now(), reads = 10`)
	c.run("run", "--once").wants(exitOK)

	var got string
	must(db.Pool().QueryRow(t.Context(), `SELECT string_agg(mode || ' ' || state, ', ' ORDER BY id) FROM weir.items`).Scan(&got))
	if want := "test accepted, test accepted, live confirmed, live confirmed"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, command := range []string{"status", "doctor"} {
		if out := c.run(command).stdout; strings.Contains(out, "mapping") || strings.Contains(out, "isn't fully verified") {
			t.Errorf("weir %s:\n%s", command, out)
		}
	}
}
