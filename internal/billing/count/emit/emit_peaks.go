package emit

import (
	"context"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

var peaksSQL = statement("peaks", store.Variables{"places": placesParameter})

// readPeaks gives windows of maxima and of unique keys their change: what they add to their period's peak.
func readPeaks(ctx context.Context, tx *store.Pipeline, due dueWindows) error {
	var share decimal.NullDecimal
	var torn, mixed bool
	var repricedAt time.Time
	peaks := due.where((*dueWindow).isPeak).where((*dueWindow).isBilled)
	return peaks.ask(ctx, tx, "read max and unique totals", peaksSQL, []any{&share, &torn, &mixed, optionalTime(&repricedAt)}, func(w *dueWindow) {
		w.change = nullIsZero(share)
		w.spansPeriods = torn
		w.mixedDimensions = mixed
		if !repricedAt.IsZero() {
			w.dating.line = span{begins: repricedAt, ends: w.period.ends}
		}
	})
}

// nullIsZero gives NULL the number 0. After a scan, it may have kept that of an earlier row.
func nullIsZero(d decimal.NullDecimal) decimal.NullDecimal {
	if !d.Valid {
		return decimal.NullDecimal{}
	}
	return d
}
