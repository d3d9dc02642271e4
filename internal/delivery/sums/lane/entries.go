package lane

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Part returns the database's part of the ledger.
func (d *Shard) Part() ledger.Part {
	return ledger.Part{DB: d.DB, Label: d.Label, Lane: d.Config.Exporter, Records: d.Config.Records}
}

// Ledger returns the parts of all databases.
func (all Shards) Ledger() (l ledger.Ledger) {
	for _, d := range all {
		l = append(l, d.Part())
	}
	return l
}

// Changes calls do for the selected items. A cancellation has the usage that it takes back.
func (d *Shard) Changes(ctx context.Context, s ledger.Selection, do func(*ledger.Entry)) error {
	return d.All.Ledger().Changes(ctx, d.Part(), s, do)
}

// EachUsed calls do for the selected items that add usage.
func (all Shards) EachUsed(ctx context.Context, s ledger.Selection, do func(*ledger.Entry)) error {
	return all.Each(func(d *Shard) error {
		return d.Part().Each(ctx, s, func(e *ledger.Entry) {
			if e.Kind == ledger.Used {
				do(e)
			}
		})
	})
}

// Sibling returns what finds the twins of an entry, or nil if there is only one database.
func (d *Shard) Sibling(e *ledger.Entry) *ledger.Sibling {
	if len(d.All) == 1 {
		return nil
	}
	return &ledger.Sibling{Database: d.Label, Like: e.Likeness(d.Config.Local), Accepted: e.Accepted}
}

// EventOf returns an entry as the provider has it: with whole seconds.
func EventOf(e *ledger.Entry) ledger.Event {
	return ledger.Event{Value: e.Value, At: e.At.Truncate(time.Second)}
}
