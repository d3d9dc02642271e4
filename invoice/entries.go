package invoice

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/reconcile"
)

// part returns a database's part of the ledger.
func (c *Config) part(d *Database) ledger.Part {
	p := ledger.Part{DB: c.DB, Lane: c.Lane, Records: c.Records}
	if c.several() {
		p.DB = d.DB
		p.Label = d.Label
	}
	return p
}

// eachEntry calls do for the selected items and held windows of all databases that may concern usage from since on. It
// returns the time up to which items may have been removed.
func (c *Config) eachEntry(ctx context.Context, since time.Time, items ledger.Selection, do func(*ledger.Entry)) (time.Time, error) {
	var all ledger.Ledger
	for _, d := range c.all() {
		all = append(all, c.part(&d))
	}
	q := ledger.Query{Items: items, Since: since, Remembers: 23 * time.Hour, Keep: reconcile.Defaults().Keep}
	if a, tells := c.Provider.(Accounts); tells {
		q.Remembers = a.Remembers()
	}
	q.AtOnce = func(ctx context.Context, read func(context.Context, int) error) error {
		return c.each(ctx, func(ctx context.Context, i int, _ *Database) error { return read(ctx, i) })
	}
	return all.Read(ctx, q, do)
}

// eventOf returns an entry for a total. Only a level needs its time, and keeping the latest values takes a search.
func eventOf(e *ledger.Entry, f reconcile.Formula) ledger.Event {
	if f != reconcile.Last {
		return ledger.Event{Value: e.Value}
	}
	return ledger.Event{Value: e.Value, At: e.At, Rank: e.Rank()}
}
