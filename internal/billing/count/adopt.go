package count

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Adoption is what becomes of the usage in a copy of a database.
type Adoption struct {
	Counted     int64 `json:"counted"`      // rows that the original had counted: they go, their windows stay
	Uncounted   int64 `json:"uncounted"`    // rows that it hadn't counted: they are counted here
	WrittenHere int64 `json:"written_here"` // rows that were written after the copy was made: they are counted here too
	// Expected is what Counted should be, by the original's own count. If they differ, the time of the copy is wrong, or
	// somebody has added or removed rows.
	Expected int64 `json:"expected"`
}

// Adopt lets a database go on counting that was filled by a dump or a subscription at copiedAt, if agree says yes to
// what that means. While it asks, producers wait.
func Adopt(ctx context.Context, db store.DB, copiedAt time.Time, agree func(Adoption) bool) (a Adoption, err error) {
	defer func() { err = fetch.Wrap("resume counting in the copied database", err) }()
	tx, err := db.BeginTx(ctx, pgx.TxOptions{})
	if err != nil {
		return a, err
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // committed, or not agreed to
	if _, err := tx.Exec(ctx, `SET LOCAL enable_seqscan = on; SET LOCAL plan_cache_mode = auto`); err != nil {
		return a, err
	}
	if err := tx.QueryRow(ctx, `SELECT coalesce(sum(rows), 0)::bigint FROM weir.usage_partitions WHERE emptied_at IS NULL`).Scan(&a.Expected); err != nil {
		return a, err
	}
	if err := tx.QueryRow(ctx, `SELECT counted, uncounted, written_here FROM weir.adopt_usage($1)`, copiedAt).Scan(&a.Counted, &a.Uncounted, &a.WrittenHere); err != nil {
		return a, err
	}
	if !agree(a) {
		return a, nil
	}
	return a, tx.Commit(ctx)
}
