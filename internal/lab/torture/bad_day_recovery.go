package torture

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// These bad days end only if weir gives up what it has concluded during the fault.
const (
	movedReceiver       = "moved-receiver"
	withdrawnPermission = "withdrawn-permission"
)

const (
	// afterMove allows 10 s for a relay with old and new connections, and then an item's second backoff.
	afterMove = 25 * time.Second
	// afterWithdrawal bounds the wait of old items, whose sums are asked for after pauses that double.
	afterWithdrawal = 30 * time.Second
)

// moveReceiver makes the connections so far lead to an old proxy, which refuses everything for ever. New ones work, so
// the fault is over as soon as it has begun.
func (w *world) moveReceiver(ctx context.Context) (harm, error) {
	for _, r := range w.relays { // each relay is likely to have a connection then
		if err := w.delivers(ctx, w.aimAt(fmt.Sprint("cus_before_", r.index), 1, 2)); err != nil {
			return harm{}, err
		}
	}
	moved := time.Now()
	w.provider.receiver.behave(func(r request) {
		if r.connected.Before(moved) {
			r.refuse(w.plan.BadDay.OldProxy, "")
			return
		}
		r.serve()
	})
	w.journal.note("the receiver has moved")
	err := w.commitTimed(ctx, &Transaction{Items: []Item{w.itemOf("cus_moved")}})
	if err == nil {
		err = wait.For(ctx, faultLasts)
	}
	return harm{ended: moved, recovery: afterMove, needsNobody: true}, err
}

// withdrawPermissions lets Stripe refuse every request of a valid key. Some items are as old as if that had lasted for
// two days, so they can't be sent before their sums are read.
func (w *world) withdrawPermissions(ctx context.Context) (harm, error) {
	restore := w.provider.receiver.behave(func(r request) { r.forbid() })
	defer restore()
	w.journal.note("the key's permissions are withdrawn")
	if err := w.commitOld(ctx, w.aimAt("cus_waiting", 3, 6)); err != nil {
		return harm{}, err
	}
	err := wait.For(ctx, faultLasts)
	return harm{ended: time.Now(), recovery: afterWithdrawal, attemptsMost: 1, needsNobody: true}, err
}

// forbid responds as Stripe does to a key without the permission.
func forbid(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusForbidden)
	_, _ = fmt.Fprint(w, `{"error": {"type": "invalid_request_error", "message": "The key lacks a permission."}}`)
}

// checkNobodyIsNeeded fails if weir doctor goes on failing, although all items have arrived.
func (w *world) checkNobodyIsNeeded(ctx context.Context) {
	err := within(ctx, trialPatience, func() error {
		failures, err := w.doctorsFailures(ctx)
		if len(failures) > 0 {
			return fmt.Errorf("weir doctor fails: %s", failures[0].What)
		}
		return err
	})
	if err != nil {
		w.fail("a person is still needed: %w", err)
	}
}
