package scope

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// EachEntry calls do for the selected items and held windows of all databases that may concern usage from since on. It
// returns the time up to which items may have been removed.
func (c *Config) EachEntry(ctx context.Context, since time.Time, items ledger.Selection,
	do func(*ledger.Entry)) (time.Time, error) {
	return c.EachRun(ctx, since, items, nil, do)
}

// EachRun is EachEntry for a reader that takes runs.
func (c *Config) EachRun(ctx context.Context, since time.Time, items ledger.Selection, runs *ledger.Runs,
	do func(*ledger.Entry)) (time.Time, error) {
	return c.Ledger().Read(ctx, c.Query(since, items, runs), do)
}

// Query returns what EachRun asks of the ledger.
func (c *Config) Query(since time.Time, items ledger.Selection, runs *ledger.Runs) ledger.Query {
	q := ledger.Query{Items: items, Since: since, Runs: runs, Remembers: 23 * time.Hour, Keep: reconcile.Defaults().Keep}
	if a, tells := c.Provider.(feeds.Accounts); tells {
		q.Remembers = a.Remembers()
	}
	return q
}
