package invoice

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
)

// round is one turn of a Keeper. It stores results before its progress, so a crash only repeats a portion.
type round struct {
	*Keeper
	progress
	saving saving

	config  Config
	feed    Feed
	budget  *Budget
	whoPays func() (payers, error)
	now     time.Time // the database's
	problem error     // the first thing that the provider didn't tell

	carried, writtenOff, free []Decision

	moreToConfirm   bool  // the time has run out while items were confirmed
	recount         bool  // lines may have been deleted since they were counted
	databaseMissing bool  // a database was missing from the start
	eventsAsked     bool  // it has asked for events
	eventsErr       error // why it hasn't got them all
}

// run does a round's work. It first reads, until weir.invoice_lines has every debt. Only then does it decide and
// write, one account at a time: see settleAccount.
func (r *round) run(ctx context.Context) error {
	return inOrder(ctx,
		r.check,
		r.config.takeOver,

		// Find the customers whose lines may have another result now.
		r.start,
		r.touchNew,
		r.touchOlder,

		// Compare new invoices, and those customers' lines. Then look for usage that has no line.
		r.prepareVisits,
		r.compareNews,
		r.compareDue,
		r.findDebts,
		r.watchCarries,

		// Decide and write.
		r.settleAccounts,

		r.finish,
		r.save,
	)
}

// noteProblem keeps the first error after which the round goes on. err may be nil.
func (r *round) noteProblem(err error) {
	if r.problem == nil {
		r.problem = err
	}
}

// hasAllInvoices reports whether this round has read all new invoices.
func (r *round) hasAllInvoices() bool { return r.ReadAt.Equal(r.now) }

func (r *round) check(ctx context.Context) error {
	err := r.config.Check(ctx)
	r.databaseMissing = err != nil
	return err
}

func (r *round) finish(ctx context.Context) error {
	r.Stage = starting
	return noteCounts(ctx, r.DB, r.recount)
}

// start lists what each round and each sweep looks at, unless an interrupted round has.
func (r *round) start(ctx context.Context) error {
	r.noteDatabases()
	if r.Stage != starting {
		return nil
	}
	r.Stage = comparing
	if err := r.touchWaiting(ctx); err != nil {
		return err
	}
	if r.now.Sub(ledger.Later(r.SweptAt, r.SweepBegan)) < roundsPerSweep*r.Interval {
		return nil // no sweep is due
	}
	r.SweepBegan = r.now
	if _, visits := r.feed.(*visitor); !visits { // it reads invoices again by itself
		invoices, err := fetch.Values[string](ctx, r.DB, "read invoice lines", carriedSQL, r.Lane, r.Mode, r.budget.Max/rereadShare)
		if err != nil {
			return err
		}
		r.Revised = ledger.Names(r.Revised, invoices)
	}
	return r.touchAll(ctx)
}

// findDebts finds what the comparison of new lines and items doesn't. It needs all new invoices.
func (r *round) findDebts(ctx context.Context) error {
	if !r.hasAllInvoices() {
		return nil
	}
	return inOrder(ctx, r.takeExpired, r.compareDue, r.reread, r.searchAll, r.searchWatched, r.dropGaps)
}

// inOrder runs steps until one fails.
func inOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}
