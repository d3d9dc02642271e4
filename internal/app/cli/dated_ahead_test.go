package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// quarantineForTime enqueues usage that a lane has quarantined for its time.
func quarantineForTime(t *testing.T, db *pgtest.DB, at time.Time) {
	t.Helper()
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
VALUES ('acme', gen_random_uuid(), 'test', '1', 'timestamp_window',
        jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', '7', 'timestamp', $1::bigint))`, at.Unix())
}

func neverSays(t *testing.T, r *result, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(r.stdout, text) {
			t.Errorf("the output has %q:\n%s", text, r.stdout)
		}
	}
}

// Usage that was dated ahead is sent by weir requeue once its time has come, so nobody is told to bill it elsewhere.
func TestUsageDatedAheadIsRequeued(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	const requeue = "weir requeue --state quarantined --reason-code timestamp_window"

	ahead := time.Now().UTC().Add(72 * time.Hour)
	when := ahead.Format(time.RFC3339)
	quarantineForTime(t, db, ahead)
	neverSays(t, c.run("queue").wants(exitOK, requeue, when), "outside of weir")
	neverSays(t, c.run("show", "1").wants(exitOK, "weir requeue 1", "wait until "+when), "outside of weir")
	c.run("requeue", "1").wants(exitOK, "would be quarantined again")

	quarantineForTime(t, db, time.Now().Add(-time.Hour))
	quarantineForTime(t, db, time.Now().Add(-40*24*time.Hour))
	neverSays(t, c.run("queue").wants(exitOK, requeue, when), "outside of weir", "weir abandon --state")
	neverSays(t, c.run("show", "2").wants(exitOK, "weir requeue 2"), "outside of weir")
	neverSays(t, c.run("show", "3").wants(exitOK, "weir abandon 3"), "weir requeue")
	c.run("requeue", "2").inOneLine().wants(exitOK, "Is the cause gone? Yes")

	for range 2 { // obeying twice bills once
		preview := c.run(strings.Fields(requeue)[1:]...)
		c.run("requeue", "--yes", "--token", tokenIn(preview.stdout), "--reason", "its time has come").wants(exitOK)
		c.run("run", "--once")
	}
	if got := billed(stripe)["cus_1"]; got != "7" {
		t.Errorf("Stripe has %v", got)
	}
}

// Relays abandon usage that is too old, and carry it. Whoever enqueues it again then bills it twice.
func TestUsageThatRelaysCarryIsNotEnqueuedAgain(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	quarantineForTime(t, db, time.Now().Add(-40*24*time.Hour))
	c.run("queue").wants(exitOK, "First run weir abandon", "carry_forward")

	by := machine.Operator{Actor: "weir", Reason: "it is too old to send, and is settled with its billing period"}
	if err := machine.NewStore(db.Pool(), machine.DefaultPolicy()).Abandon(t.Context(), 1, machine.Quarantined, by); err != nil {
		t.Fatal(err)
	}
	neverSays(t, c.run("show", "1").wants(exitOK, "weir invoices late"), "new subject_ref")
}
