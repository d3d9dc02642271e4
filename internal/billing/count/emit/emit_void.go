package emit

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/machine"
)

// This file is for a sum that corrections have brought to 0, although none of its items has reached the provider. A
// negative item would refund what was never billed. So the window makes none, and its quarantined items are abandoned.

// voider abandons those items. Its actor isn't "weir", since what that one abandons stays owed.
var voider = machine.Operator{Actor: "weir's count", Reason: "later rows have taken all of its usage back"}

// unsentSQL returns the windows of which no item has arrived, each with the items that aren't abandoned yet, and locks
// those. An item that the actor "weir" has abandoned, or that was replaced, is billed in another way.
const unsentSQL = `
SELECT w.ctid::text, unsent.waiting
  FROM weir.windows w,
       LATERAL (SELECT count(*) AS items, array_agg(d.id) FILTER (WHERE d.abandoned_at IS NULL) AS waiting
                  FROM weir.window_items(w) i,
                       LATERAL (SELECT id, abandoned_at
                                  FROM weir.deliveries d
                                 WHERE d.id = i.id
                                   AND (state = 'quarantined' AND first_attempt_at IS NULL
                                        OR state = 'rejected' AND abandoned_at IS NOT NULL)
                                   AND abandoned_by IS DISTINCT FROM 'weir'
                                   AND (SELECT true FROM weir.operations p
                                         WHERE p.item_id = d.id AND p.action = 'replace' LIMIT 1) IS NULL
                                   FOR NO KEY UPDATE OF d SKIP LOCKED) d) unsent
 WHERE w.ctid = ANY (` + placesParameter + `)
   AND unsent.items = w.revision`

// isTakenBack reports whether the window is a sum whose next item would take back all that it has emitted.
func (w *dueWindow) isTakenBack() bool {
	return w.isSum() && w.isBilled() && w.total.IsZero() && !w.emitted.IsZero() && !w.writtenOff.Valid
}

// voidUnsent finds such windows, and abandons their items.
func voidUnsent(ctx context.Context, tx *store.Pipeline, due dueWindows) error {
	var waiting, all []int64
	err := due.where((*dueWindow).isTakenBack).ask(ctx, tx, "look for unsent items", unsentSQL, []any{&waiting},
		func(w *dueWindow) {
			w.isVoid = true
			all = append(all, waiting...)
		})
	if err != nil || len(all) == 0 {
		return err
	}
	deliveries := machine.NewStore(tx, machine.DefaultPolicy())
	for _, id := range all {
		if err := deliveries.Abandon(ctx, id, machine.Quarantined, voider); err != nil {
			return fetch.Wrap("abandon an item that was taken back", err)
		}
	}
	return nil
}

// void is the outcome of such a window. Usage that it gets later is billed in full.
func (w *dueWindow) void(now time.Time) *outcome {
	o := w.rest(now)
	o.voided = w.emitted
	o.emitted = w.total
	return o
}
