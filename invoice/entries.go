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
	return c.eachRun(ctx, since, items, nil, do)
}

// eachRun is eachEntry for a reader that takes runs.
func (c *Config) eachRun(ctx context.Context, since time.Time, items ledger.Selection, runs *ledger.Runs,
	do func(*ledger.Entry)) (time.Time, error) {
	q := ledger.Query{Items: items, Since: since, Runs: runs, Remembers: 23 * time.Hour, Keep: reconcile.Defaults().Keep}
	if a, tells := c.Provider.(Accounts); tells {
		q.Remembers = a.Remembers()
	}
	return c.ledger().Read(ctx, q, do)
}

// totalOf returns all that an entry stands for. Only a level needs its time, and keeping the latest values takes a search.
func totalOf(e *ledger.Entry, f reconcile.Formula) ledger.Total {
	event := ledger.Event{Value: e.Value}
	if f == reconcile.Last {
		event.At = e.At
		event.Rank = e.Rank()
	}
	total := e.Rest()
	total.Add(event)
	return total
}

// The reasons for which the policy abandons an item. They are stored, and tell the two cases apart.
const (
	expiredLater  = "it is too old to send, and is settled with its billing period"
	expiredInTime = "it is too old to send, and is carried within its billing period"
)

// neverSent reports whether an item was abandoned before any attempt.
func neverSent(it *ledger.Entry) bool { return it.Abandoned && it.Attempted.IsZero() }

func expired(it *ledger.Entry) bool { return it.GivenUp == expiredLater || standsAlone(it) }

// standsAlone reports whether an item is a debt of its own. Its line was still open, and gets the carry in its place.
func standsAlone(it *ledger.Entry) bool { return it.GivenUp == expiredInTime }

// standsAloneSQL holds for the gap of such items.
const standsAloneSQL = `facts @> '{"Gap": {"cause": "expired"}}'`
