package reconcile_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// windowInDoubt is a window whose items of 1 are all in doubt, as after a failover on the stream. Stripe lacks three.
type windowInDoubt struct {
	*rig
	items []machine.Item
	ids   []int64
}

func newWindowInDoubt(t *testing.T, items int) *windowInDoubt {
	w := &windowInDoubt{rig: newRig(t, sandbox.Config{})}
	w.config.Local = ledger.Window
	w.config.Correct = func(context.Context, pgx.Tx, []int64, decimal.Decimal) (bool, error) { return true, nil }
	w.emit(items)
	w.deliver(w.items[3:])
	return w
}

// emit adds accepted items that Stripe doesn't get.
func (w *windowInDoubt) emit(items int) {
	before := len(w.ids)
	for range items {
		w.ids = append(w.ids, w.count(`
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
VALUES ('tenant', 'window', $1, 'test', '1', $2::jsonb)
RETURNING id`, fmt.Sprint("usage/tokens/", len(w.ids)+1), string(w.payload(tokens("1")))))
	}
	w.items = append(w.items, w.claim(w.ids[before:]...)...)
	w.accept(w.items[before:])
	w.db.Exec(w, `
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET provider_ref = 'duplicate?' WHERE state = 'accepted'`)
}

func (w *windowInDoubt) wantRepaired(want int64) {
	w.Helper()
	if got := w.count(`SELECT -coalesce(sum(value), 0)::bigint FROM weir.acknowledgements`); got != want {
		w.Errorf("repairs bill %d, want %d", got, want)
	}
}

func TestDroppedCorrectionIsNotRepeated(t *testing.T) {
	w := newWindowInDoubt(t, 20)
	w.round()
	w.round()
	w.wantRepaired(3)
	w.states(machine.Confirmed, w.ids...)
	w.emit(3)
	for range 3 {
		w.round()
	}
	w.wantRepaired(3)
	wantDrift(t, w.drift(), "weir", "20", "17")
}

// A rejected item may be replaced, so a repair that was planned before its report must not bill it too.
func TestReportOvertakesARepair(t *testing.T) {
	w := newWindowInDoubt(t, 20)
	w.round()
	w.db.Exec(t, `UPDATE weir.drifts SET next_check_at = now()`)
	planned := w.examine(reconcile.Query{})
	refusal := machine.Refusal{Identity: w.items[0].Identity, Code: "no_meter"}
	if _, err := w.store.Report(t.Context(), machine.Destination{Exporter: "stripe", Mode: "test"}, []machine.Refusal{refusal}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.reconciler().Apply(t.Context(), planned); err != nil {
		t.Fatal(err)
	}
	w.wantRepaired(0)
	w.round()
	w.round()
	w.wantRepaired(2)
}

// A second failover may have lost a repair that Stripe's sum doesn't show yet.
func TestRepairWaitsAfterAnotherFailover(t *testing.T) {
	w := newWindowInDoubt(t, 20)
	w.config.Grace = 15 * time.Minute
	w.db.Exec(t, `
SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET accepted_at = accepted_at - interval '1 hour';
UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '1 minute', now()))`)
	w.round()
	w.round()
	w.wantRepaired(0)
	w.db.Exec(t, `UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '17 minutes', now() - interval '16 minutes'))`)
	w.round()
	w.wantRepaired(3)
}

// searchable are records whose search finds other content for the first few items.
type searchable struct {
	reconcile.Records
	taken    int64
	searched int
}

func (s *searchable) Find(_ context.Context, items []machine.Item, _ time.Time) (found []reconcile.Found, _ error) {
	s.searched += len(items)
	for _, it := range items {
		event := reconcile.Found{Verdict: reconcile.Counted}
		if it.ID <= s.taken {
			event.Verdict = reconcile.CannotTell
		}
		found = append(found, event)
	}
	return found, nil
}

// Searches are scarce, so their number follows the lost items, and not all items of the hour.
func TestSearchEndsAfterTheLostItems(t *testing.T) {
	w := newWindowInDoubt(t, 40)
	records := &searchable{Records: w.config.Records, taken: 7}
	w.config.Records = records
	w.round()
	if records.searched != 10 {
		t.Errorf("searched for %d items, want 10", records.searched)
	}
}

// A busy window doesn't crowd other hours out of the list of those that come first.
func TestWindowInDoubtIsListedOnce(t *testing.T) {
	w := newWindowInDoubt(t, 20)
	part := ledger.Part{DB: w.pool, Lane: "stripe", Records: w.config.Records}
	listed := 0
	if err := part.Each(t.Context(), ledger.SomeInDoubt, func(*ledger.Entry) { listed++ }); err != nil || listed != 1 {
		t.Errorf("listed %d items: %v", listed, err)
	}
}
