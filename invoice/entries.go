package invoice

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/reconcile"
)

// eachEntry calls do for the selected items and held windows of all databases that may concern usage from since on. It
// returns the time up to which items may have been removed.
func (c *Config) eachEntry(ctx context.Context, since time.Time, items ledger.Selection,
	do func(*ledger.Entry)) (time.Time, error) {
	q := ledger.Query{Items: items, Since: since, Remembers: 23 * time.Hour, Keep: reconcile.Defaults().Keep}
	if a, tells := c.Provider.(Accounts); tells {
		q.Remembers = a.Remembers()
	}
	return c.ledger().Read(ctx, q, do)
}

// eventOf returns an entry for a total. Only a level needs its time, and keeping the latest values takes a search.
func eventOf(e *ledger.Entry, f reconcile.Formula) ledger.Event {
	if f != reconcile.Last {
		return ledger.Event{Value: e.Value}
	}
	return ledger.Event{Value: e.Value, At: e.At, Rank: e.Rank()}
}
