package retention

import (
	"context"
	_ "embed"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

//go:embed merge.sql
var mergeSQL string

// Merge merges the confirmed items of each of a lane's windows that is older than age into its last one. It returns how
// many items that has removed, also if it fails.
func Merge(ctx context.Context, db machine.DB, lane string, age time.Duration) (int64, error) {
	l := Lane{Store: machine.NewStore(db, machine.DefaultPolicy()), Rule: machine.Retention{Lane: lane, Keep: age}}
	return l.sweep(ctx, "merge/", func(ctx context.Context, after, upTo int64) (int64, error) {
		return fetch.Value[int64](ctx, db, "merge items", mergeSQL, after, upTo, age.Seconds(), lane)
	})
}
