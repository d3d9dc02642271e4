package reconcile

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
)

// part returns the database's part of the ledger.
func (r *site) part() ledger.Part {
	return ledger.Part{DB: r.DB, Label: r.Label, Lane: r.config.Exporter, Records: r.config.Records}
}

func (all sites) ledger() (l ledger.Ledger) {
	for _, d := range all {
		l = append(l, d.part())
	}
	return l
}

// changes calls do for the selected items. A cancellation has the usage that it takes back.
func (r *site) changes(ctx context.Context, s ledger.Selection, do func(*ledger.Entry)) error {
	return r.all.ledger().Changes(ctx, r.part(), s, do)
}

// eachUsed calls do for the selected items that add usage.
func (all sites) eachUsed(ctx context.Context, s ledger.Selection, do func(*ledger.Entry)) error {
	return all.each(func(d *site) error {
		return d.part().Each(ctx, s, func(e *ledger.Entry) {
			if e.Kind == ledger.Used {
				do(e)
			}
		})
	})
}

// sibling returns what finds the twins of an entry, or nil if there is only one database.
func (r *site) sibling(e *ledger.Entry) *ledger.Sibling {
	if len(r.all) == 1 {
		return nil
	}
	return &ledger.Sibling{Database: r.Label, Like: e.Likeness(r.config.Local), Accepted: e.Accepted}
}

// eventOf returns an entry as the provider has it: with whole seconds.
func eventOf(e *ledger.Entry) ledger.Event {
	return ledger.Event{Value: e.Value, At: e.At.Truncate(time.Second)}
}
