package emit

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/usage/count/internal/store"
)

var weightedSQL = statement("weighted", store.Variables{"places": placesParameter})

// readWeighted dates the usage of time-weighted windows. They bill what they have gained, like sums.
func readWeighted(ctx context.Context, tx pgx.Tx, due dueWindows) error {
	var usedAt time.Time
	return due.where((*dueWindow).isWeighted).ask(ctx, tx, "date level × time", weightedSQL, []any{&usedAt},
		func(w *dueWindow) { w.dating.usedAt = usedAt })
}
