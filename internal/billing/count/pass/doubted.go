package pass

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// A trigger bills a new row of a followed table before anybody knows whether it replaces a deleted one. A cut takes such
// a transaction for one that still runs, until Judge has recorded what it replaces. The next cut then counts both.

const doubtedSQL = `weir.doubted_transactions()::text::bigint[]`

// Judge matches a portion of the new usage of followed tables with the rows that have gone.
func Judge(ctx context.Context, db store.DB) error {
	return fetch.Wrap("match new rows with deleted ones", store.ExecAlone(ctx, db, `SELECT weir.remember_billed_rows(20000)`))
}

// judge has Judge run: beside the cuts while Counter.Run runs, and otherwise now.
func (c *Cutter) judge(ctx context.Context, done *Cut) error {
	if c.doubts == nil {
		done.More = true
		return Judge(ctx, c.DB)
	}
	wait.Wake(c.doubts)
	return nil
}
