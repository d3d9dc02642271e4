package relay

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// An item is overdue because the server's disk is full. No trouble may blame that on a lock or a trigger: Health reports
// whichever trouble is the latest.
func TestFullDiskIsNamedAsTheCause(t *testing.T) {
	db := pgtest.Migrated(t)
	r := build(t, db.URL(), newProvider(), nil)
	if _, err := r.Pass(t.Context(), "stripe", 1); err != nil {
		t.Fatal(err)
	}
	enqueue(t, db.Pool(), "", 1)
	db.Exec(t, `
UPDATE weir.deliveries SET state = 'quarantined', from_state = state, quarantine_reason = 'held';
UPDATE weir.deliveries SET state = 'pending', from_state = state, quarantine_reason = NULL, next_attempt_at = now() - interval '1 hour';
CREATE FUNCTION public.no_space() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'could not extend file' USING ERRCODE = 'disk_full'; END $$;
CREATE TRIGGER no_space BEFORE UPDATE ON weir.deliveries FOR EACH ROW EXECUTE FUNCTION public.no_space()`)
	l := r.lanes[0]
	watcher := newWatcher(r.Relay)
	l.due.Wake(1)
	overdue := func() string {
		t.Helper()
		if err := watcher.checkOverdue(t.Context(), l, time.Hour); err != nil || !r.trouble.fails("stripe", StepDue) {
			t.Fatalf("want the item found overdue, got %v", err)
		}
		return fmt.Sprint(r.trouble.open[stepKey{"stripe", StepDue}])
	}
	if got := overdue(); !strings.Contains(got, "locked") {
		t.Errorf("before any statement has failed: got %s", got)
	}
	_, err := l.store.Claim(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "w"}, []int64{1})
	if err == nil {
		t.Fatal("the claim found room")
	}
	r.trouble.failed(quiet(), "stripe", StepClaim, "items were not claimed", err)
	if got := overdue(); !strings.Contains(got, "disk is full") || strings.Contains(got, "locked") {
		t.Errorf("got %s", got)
	}
}
