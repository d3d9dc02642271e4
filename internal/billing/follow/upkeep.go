package follow

import (
	"context"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// Upkeep does for a relay what a trigger can't do in the application's transaction.
type Upkeep struct{ DB *connect.Pool }

// Run repeats lookups, bills late events unless they are a backfill, and measures changes by what their rows have cost.
func (u *Upkeep) Run(ctx context.Context) error { return u.review(ctx, 0) }

// Once is Run for a relay that won't come back soon. It bills a few late events without waiting for more.
func (u *Upkeep) Once(ctx context.Context) error { return u.review(ctx, 99) }

// Awaited reports whether a flush waits for a change that Run deals with.
func (u *Upkeep) Awaited(ctx context.Context) (bool, error) {
	return fetch.Value[bool](ctx, u.DB, "look for changed rows that a flush of usage is waiting for",
		`SELECT EXISTS (SELECT FROM weir.waiting_changes('relay', all_tenants => false))`)
}

func (u *Upkeep) review(ctx context.Context, few int) error {
	_, err := u.step(ctx, `SELECT weir.review_rows($1)::text`, few)
	for more := "true"; err == nil && more == "true"; {
		more, err = u.step(ctx, `SELECT weir.measure_changes(2000)::text`)
	}
	return err
}

// step runs a query that waits at most a second for a lock, and tries again after that.
func (u *Upkeep) step(ctx context.Context, query string, args ...any) (result string, err error) {
	sql := `SELECT (` + query + `) FROM set_config('lock_timeout', '1s', true)`
	err = pastLocks(ctx, func() (err error) {
		result, err = fetch.Value[string](ctx, u.DB, "apply usage.tables", sql, args...)
		return err
	})
	return result, err
}
