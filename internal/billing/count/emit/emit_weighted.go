package emit

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

var weightedSQL = statement("weighted", store.Variables{"places": placesParameter})

// readWeighted dates the usage of time-weighted windows. They bill what they have gained, like sums.
func readWeighted(ctx context.Context, tx *store.Pipeline, due dueWindows) error {
	var usedAt time.Time
	return due.where((*dueWindow).isWeighted).ask(ctx, tx, "choose the timestamps of time_weighted usage", weightedSQL, []any{&usedAt},
		func(w *dueWindow) { w.dating.usedAt = usedAt })
}
