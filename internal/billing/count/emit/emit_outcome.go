package emit

import (
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file decides what becomes of a window that is due, and saves that.

// outcome is a window's row after the pass. Its fields are columns of weir.windows, and NULL is their zero value.
type outcome struct {
	place       string
	emitted     decimal.Decimal
	revision    int
	billedAt    time.Time
	destination string
	movedAt     time.Time
	nextAt      time.Time
	held        string
	owed        decimal.NullDecimal
	free        decimal.NullDecimal
	shadowed    decimal.NullDecimal
	lateAt      time.Time

	voided decimal.Decimal // what moves from emitted to corrected

	item    *windowItem // that the window makes, or nil
	earlyAt time.Time   // only with an item: other outcomes leave the column as it is
	firstAt time.Time   // zero leaves the column as it is

	hasDigitsDue bool // the item has left digits that can't wait
}

func (o *outcome) itemNumber() pgtype.Int4 {
	if o.item == nil {
		return pgtype.Int4{}
	}
	return pgtype.Int4{Int32: o.item.number, Valid: true}
}

// decide returns what becomes of the window.
func (w *dueWindow) decide(c conditions) *outcome {
	if !w.isBilled() {
		return w.leaveUnbilled(c.now)
	}
	if w.isVoid {
		return w.void(c.now)
	}
	if w.tenantState == handedOver {
		return w.rest(c.now)
	}
	if w.isPremature(c.now) {
		o := w.hold(c.now, heldAhead)
		o.owed = decimal.NewNullDecimal(w.total)
		return o
	}
	if reason := w.doubt(c); reason != "" {
		return w.hold(c.now, reason)
	}
	if !w.hasChange() {
		return w.rest(c.now)
	}
	if reason := w.refusal(); reason != "" {
		return w.hold(c.now, reason)
	}
	if w.mayBeReported(c) {
		return w.hold(c.now, "reported_before")
	}
	if w.aggregate == "max" && w.hasRowFarAhead(c.now) {
		return w.hold(c.now, heldAhead)
	}
	if w.waitsFarAhead(c.now) { // it was held, so postpone has let it through
		o := w.rest(c.now)
		o.nextAt = w.from
		return o
	}
	return w.send(c.now)
}

// hasChange reports whether there is something to send. A level of 0 is.
func (w *dueWindow) hasChange() bool {
	return w.change.Valid && (w.isLevel() || !w.itemValue().IsZero())
}

// rest is the outcome of a window that has nothing to send. All others start from it.
func (w *dueWindow) rest(now time.Time) *outcome {
	o := &outcome{
		place:       w.place,
		emitted:     w.emitted,
		revision:    w.revision,
		billedAt:    w.billedAt,
		destination: w.address,
		movedAt:     w.movedAt,
	}
	if w.movedAt.IsZero() && w.missedMove(now) {
		// A window is named by the second in which it begins, so the next one begins in a later second.
		o.movedAt = ledger.Later(w.lastAt.Add(time.Microsecond), w.from.Truncate(time.Second).Add(time.Second))
	}
	return o
}

// missedMove reports whether the window is still open although its tenant has another destination now. move.sql ends such
// windows, unless the change has left no request, as in a table that logical replication fills.
func (w *dueWindow) missedMove(now time.Time) bool {
	if w.address == "" || w.configured == "" || w.address == w.configured || w.isFree {
		return false
	}
	ends := w.line.ends
	if !w.isPeak() && !w.to.IsZero() {
		ends = ledger.Earlier(ends, w.to)
	}
	return ends.After(now)
}

// send is the outcome of a window that makes an item.
func (w *dueWindow) send(now time.Time) *outcome {
	value := w.itemValue()
	stamp := w.itemStamp(now)

	o := w.rest(now)
	o.item = &windowItem{window: w, value: value, stamp: stamp}
	o.revision = w.revision + 1
	o.emitted = w.emitted.Add(value)
	o.earlyAt = w.nextTurn
	w.noteStamp(o, stamp, now)
	if w.change.Decimal.Sub(value).Abs().GreaterThanOrEqual(leastValue) {
		o.nextAt = w.digitsDue(now)
		o.hasDigitsDue = !o.nextAt.After(now)
	}
	if w.isLevel() {
		w.replaceLevel(o, value, now)
	}
	return o
}

// heldRetry is how long a held window rests. A change wakes it earlier, so this is for changes that leave no request.
const heldRetry = 24 * time.Hour

// hold is the outcome of a window that can't be billed.
func (w *dueWindow) hold(now time.Time, reason string) *outcome {
	o := w.rest(now)
	o.destination = w.destination
	o.held = reason
	o.nextAt = now.Add(heldRetry)
	if w.tenantState == "" && !w.twoWays && reason != heldAhead { // otherwise it depends on the other database, or on the answer
		o.owed = decimal.NewNullDecimal(w.change.Decimal)
	}
	return o
}

// saveSQL follows enqueueSQL, which has left the ids of the items.
const saveSQL = `
UPDATE weir.windows w
   SET emitted = o.emitted::numeric, revision = o.revision, billed_at = o.billed_at, next_at = o.next_at,
       destination = o.destination::jsonb, moved_at = o.moved_at,
       held = o.held, owed = o.owed::numeric, corrected = w.corrected + o.voided::numeric,
       free = o.free::numeric, shadowed = o.shadowed::numeric, late_at = o.late_at,
       latest_item = coalesce((SELECT current_setting('weir.item_ids')::bigint[])[o.item], w.latest_item),
       due_since = NULL, first_at = coalesce(o.first_at, w.first_at),
       early_at = CASE WHEN o.item IS NULL THEN w.early_at ELSE o.early_at END
  FROM unnest(` + placesParameter + `, $2::text[], $3::integer[], $4::timestamptz[], $5::timestamptz[], $6::text[], $7::timestamptz[],
              $8::text[], $9::text[], $10::text[], $11::text[], $12::timestamptz[], $13::integer[], $14::timestamptz[],
              $15::timestamptz[], $16::text[])
    AS o (place, emitted, revision, billed_at, next_at, destination, moved_at, held, owed, free, shadowed, late_at, item, early_at,
          first_at, voided)
 WHERE w.ctid = o.place`

// save writes the outcomes into their windows.
func save(tx *store.Pipeline, outcomes []*outcome) {
	tx.Queue("save windows", saveSQL,
		column(outcomes, func(o *outcome) string { return o.place }),
		column(outcomes, func(o *outcome) string { return o.emitted.String() }),
		column(outcomes, func(o *outcome) int { return o.revision }),
		column(outcomes, func(o *outcome) pgtype.Timestamptz { return timeOrNull(o.billedAt) }),
		column(outcomes, func(o *outcome) pgtype.Timestamptz { return timeOrNull(o.nextAt) }),
		column(outcomes, func(o *outcome) pgtype.Text { return textOrNull(o.destination) }),
		column(outcomes, func(o *outcome) pgtype.Timestamptz { return timeOrNull(o.movedAt) }),
		column(outcomes, func(o *outcome) pgtype.Text { return textOrNull(o.held) }),
		column(outcomes, func(o *outcome) pgtype.Text { return numberOrNull(o.owed) }),
		column(outcomes, func(o *outcome) pgtype.Text { return numberOrNull(o.free) }),
		column(outcomes, func(o *outcome) pgtype.Text { return numberOrNull(o.shadowed) }),
		column(outcomes, func(o *outcome) pgtype.Timestamptz { return timeOrNull(o.lateAt) }),
		column(outcomes, (*outcome).itemNumber),
		column(outcomes, func(o *outcome) pgtype.Timestamptz { return timeOrNull(o.earlyAt) }),
		column(outcomes, func(o *outcome) pgtype.Timestamptz { return timeOrNull(o.firstAt) }),
		column(outcomes, func(o *outcome) string { return o.voided.String() }),
	).Changes(len(outcomes))
}
