package emit

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file is for windows that make no item, and are never held: those that nobody pays for, and those that another
// reporter bills.

// afterTakeoverSQL returns the windows that have got usage after weir had taken over from their reporter, who may miss it.
// A window that is due at the end of its grace has got none.
const afterTakeoverSQL = `
SELECT w.ctid::text
  FROM weir.windows w
 WHERE w.ctid = ANY (` + placesParameter + `)
   AND w.next_at > w.to_at
   AND w.next_at > (SELECT coalesce(min(greatest(c.at, c.decided_at)), 'infinity')
                      FROM weir.cutovers c
                     WHERE c.meter = w.meter AND c.tenant_key IN ('', w.tenant_key) AND c.at > w.from_at AND c.route IS NOT NULL)
   AND NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = w.meter AND w.next_at = w.to_at + m.grace)`

// readShadows notes which of the windows that another reporter bills have got usage too late for that reporter.
func readShadows(ctx context.Context, tx *store.Pipeline, due dueWindows) error {
	shadows := due.where(func(w *dueWindow) bool { return w.inShadow && !w.isFree })
	return shadows.ask(ctx, tx, "look for usage after a cutover", afterTakeoverSQL, nil,
		func(w *dueWindow) { w.afterTakeover = true })
}

// leaveUnbilled is the outcome of such a window. It records how much is left unsent, and why.
func (w *dueWindow) leaveUnbilled(now time.Time) *outcome {
	o := w.rest(now)
	o.destination = ""
	if w.revision > 0 {
		o.destination = w.destination
	}
	switch {
	case w.isFree && w.isLevel():
		o.free = decimal.NewNullDecimal(w.total)
	case w.isFree:
		o.free = decimal.NewNullDecimal(w.total.Sub(w.emitted).Sub(w.writtenOff.Decimal))
	case w.afterTakeover:
		o.shadowed = decimal.NewNullDecimal(w.shadowed.Decimal)
		if w.rows > 0 && !w.total.Equal(w.shadowed.Decimal) {
			o.lateAt = now
		}
	default:
		o.shadowed = decimal.NewNullDecimal(w.total)
	}
	return o
}
