package cli

import (
	"strconv"
	"testing"
	"time"

	ageing "github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// foundEvents returns what weir explain finds for an id.
func foundEvents(c *cli, id string) (events []struct {
	ID, Tenant, Quantity string
	At                   time.Time
}) {
	c.t.Helper()
	c.run("explain", id, "--json").wants(exitOK).json(&struct{ Events any }{Events: &events})
	return events
}

// Events without a time have the same content if they look alike, so only their transaction tells them apart.
func TestRawEventIsFoundHoweverItWasRecorded(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.run("list", "--subject-contains", "7f3a").wants(exitOK, "--payload-has")
	var times []time.Time
	for i, sql := range []string{
		`SELECT weir.record_usage('acme', 'tokens', 250, 'req-0')`,
		`DO $$ BEGIN PERFORM pg_current_xact_id(); BEGIN PERFORM weir.record_usage('acme', 'tokens', 250, 'req-1');
		 EXCEPTION WHEN unique_violation THEN NULL; END; END $$`,
		`SELECT weir.record_events('[{"n": 1, "event_id": "req-2", "source": "api", "tenant_key": "acme", "meter": "tokens", "value": 250}]')`,
	} {
		db.Exec(t, sql)
		times = append(times, time.Time{})
		must(db.Pool().QueryRow(t.Context(), `SELECT max(at) FROM weir.usage`).Scan(&times[i]))
	}
	db.Exec(t, `VACUUM FREEZE weir.usage, weir.usage_events`)
	for i, at := range times {
		if got := foundEvents(c, "req-"+strconv.Itoa(i)); len(got) != 1 || !got[0].At.Equal(at) {
			t.Errorf("req-%d: want the event of %s, got %+v", i, at, got)
		}
	}

	db.Exec(t, `SELECT weir.record_usage('acme', 'tokens', n, id) FROM unnest('{7f3a/input,7f3a/output,7f3a0}'::text[]) WITH ORDINALITY e (id, n)`)
	if got := foundEvents(c, "7f3a"); len(got) != 2 || got[0].Quantity != "1" || got[1].Quantity != "2" {
		t.Errorf("want the request's two events, got %+v", got)
	}
	c.run(refundOf("7f3a")...).wants(exitFailed, "one by one", "--event 7f3a/output")
	c.run("list", "--subject-contains", "7f3a").wants(exitOK, "weir explain 7f3a").omits("--payload-has")

	db.Exec(t, `SET LOCAL session_replication_role = replica; TRUNCATE weir.usage`)
	c.run("explain", "req-0").wants(exitFailed, "doesn't have the event's row", "usage.keep")
}

// An outbox row that is older than the latest items is found by its identity, and so is its refund once both are packed.
func TestOldOutboxRowIsFoundAndRefundedOnce(t *testing.T) {
	pgtest.Long(t)
	const at = -30 * time.Hour // old enough to be packed
	d := newRefundDay(t)
	outboxEvent(d, at, "a", "req-1", 250)
	outboxEvent(d, at, "b", "req-1", 40)
	d.db.Exec(t, `SELECT weir.enqueue('guest', 'req-2', 'test', payload => payload) FROM weir.outbox WHERE tenant_key = 'cus_a'`)
	for i := range 6 {
		outboxEvent(d, at, "a", "later-"+strconv.Itoa(i), 1)
	}
	d.db.Exec(t, `SELECT setval(pg_get_serial_sequence('weir.outbox', 'id'), 100000)`)
	outboxEvent(d, at, "a", "latest", 1)
	d.workAt(27 * time.Hour)

	if got := foundEvents(d.cli, "req-1"); len(got) != 2 {
		t.Errorf("want the events of both customers, got %+v", got)
	}
	d.run(refundOf("req-2")...).wants(exitFailed, "weir list --subject-contains req-2")
	d.run(refundOf("req-2", "--tenant", "guest")...).wants(exitOK, "250 tokens")
	d.yes(refundOf("req-1", "--tenant", "cus_a")...).wants(exitOK, "is recorded")
	d.workAt(28 * time.Hour)

	ageing.Backdate(t, d.db.Pool(), `now() - interval '50 hours'`)
	d.db.Exec(t, `SET LOCAL session_replication_role = replica;
		UPDATE weir.deliveries SET first_attempt_at = now() - interval '50 hours', accepted_at = now() - interval '50 hours'`)
	if packed := ageing.Pack(t, d.db.Pool()); packed != 11 {
		t.Fatalf("want all 11 items packed, got %d", packed)
	}
	operator := d.as("operator")
	operator.run(refundOf("req-1", "--tenant", "cus_a")...).wants(exitOK, "refunded already")
	operator.yes(refundOf("req-1", "--tenant", "cus_b")...).wants(exitOK, "The refund of 40 tokens is recorded")
	d.workAt(29 * time.Hour)
	if got := d.sandbox.Usage(); len(got) != 1 || got[0].Value.String() != "257" {
		t.Errorf("want the guest's 250 tokens and 7 later ones at Stripe, got %+v", got)
	}
}
