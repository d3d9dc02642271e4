package divide

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// This file keeps usage before an edge if it was billed before that edge, whatever time its rows have.
//
// For example, a row of 7 is recorded at 09:17 with the time 09:27, and its item is dated 09:17. At 09:22 the price changes,
// and the provider closes the line with the 7 on it. Nothing can take them back from there, so on the next line they would
// be billed twice. Rows don't say when they were recorded. But if the items from before an edge have more than all rows
// with an earlier time, the surplus was dated ahead.

// withUsageBilledAhead returns the pieces that were found, with each such surplus moved before its edge.
func (w tornWindow) withUsageBilledAhead(sent sentItems) []piece {
	pieces := slices.Clone(w.Found)
	var total, corrections decimal.Decimal // of the pieces so far
	for i := range len(pieces) - 1 {
		before := &pieces[i]
		total = total.Add(before.Total)
		corrections = corrections.Add(before.Corrections)
		billed := sent.billedBefore(before.Until)
		if billed.LessThanOrEqual(total.Sub(corrections)) { // a correction may have come after the items
			continue
		}
		for later := i + 1; later < len(pieces); later++ {
			surplus := decimal.Min(billed.Sub(total), pieces[later].Total)
			if surplus.IsPositive() {
				w.shift(surplus, &pieces[later], before)
				total = total.Add(surplus)
			}
		}
	}
	return pieces
}

// billedBefore adds up the items that were both made and dated before an edge.
func (s sentItems) billedBefore(edge time.Time) (sum decimal.Decimal) {
	for _, item := range s.Items {
		if item.MadeAt.Before(edge) && item.At.Before(edge) {
			sum = sum.Add(item.Value)
		}
	}
	return sum
}

// shift moves a part of a piece's total to another piece. How many rows that was isn't known, but a window needs one.
func (w tornWindow) shift(total decimal.Decimal, from, to *piece) {
	moved := piece{Total: total}
	if w.Aggregate == "sum" {
		moved.Value = total
	}
	if to.Rows == 0 {
		moved.Rows = 1
	}
	if total.Equal(from.Total) {
		moved = *from
	}
	from.deduct(moved)
	to.Rows += moved.Rows
	to.Value = to.Value.Add(moved.Value)
	to.Total = to.Total.Add(moved.Total)
	if to.First.IsZero() {
		first := slices.MaxFunc([]time.Time{to.Since, w.Counted.First}, time.Time.Compare)
		to.include(first, decimal.NullDecimal{})
	}
}
