package follow

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
)

// Upkeep does for a relay what a trigger can't do in the application's transaction.
type Upkeep struct{ DB *connect.Pool }

// Run repeats lookups, bills late events unless they are a backfill, and measures changes by what their rows have cost.
func (u *Upkeep) Run(ctx context.Context) error { return u.review(ctx, 0) }

// Once is Run for a relay that won't come back soon. It bills a few late events without waiting for more.
func (u *Upkeep) Once(ctx context.Context) error { return u.review(ctx, 99) }

func (u *Upkeep) review(ctx context.Context, few int) error {
	_, err := patiently(ctx, u.DB, time.Second, `SELECT weir.review_rows($1)::text FROM weir.note_changed_rows()`, few)
	for more := []string{"true"}; err == nil && more[0] == "true"; {
		more, err = patiently(ctx, u.DB, time.Second, `SELECT weir.measure_changes(2000)::text`)
	}
	return err
}
