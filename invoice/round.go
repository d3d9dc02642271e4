package invoice

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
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

func (r *round) dropGaps(ctx context.Context) error {
	dropped, err := r.DB.Exec(ctx, dropGapsSQL, r.Lane)
	r.recount = dropped.RowsAffected() > 0
	return machine.Wrap("remove usage that has got its line", err)
}

// carriedSQL returns up to $3 invoices whose carries aren't invoiced yet: those with credits first, and then those that
// have the least time left. A sweep reads them again, in case their events can't be read.
const carriedSQL = `
SELECT invoice
  FROM weir.invoice_lines
 WHERE review_until > now() AND carried <> 0 AND invoice <> '' AND exporter = $1 AND mode = $2
 ORDER BY carried > 0, review_until
 LIMIT $3`

// rereadShare is for how many requests that are left a sweep reads one invoice again without a reason.
const rereadShare = 500

const revisedSQL = `
SELECT DISTINCT invoice, customer FROM weir.invoice_lines WHERE invoice = ANY ($3) AND exporter = $1 AND mode = $2`

// reread compares the invoices again that may have been voided or credited.
func (r *round) reread(ctx context.Context) error {
	rows := fetch.Rows(ctx, r.DB, "read invoice lines", revisedSQL, r.Lane, r.Mode, r.Revised)
	due, err := fetch.Fields(rows, func(q *Query) []any { return []any{&q.Invoice, &q.Customer} })
	if err != nil {
		return err
	}
	r.Revised = nil
	for _, q := range due {
		r.Revised = append(r.Revised, q.Invoice)
	}
	for _, q := range due {
		lines, unread := r.planner().compareAgain(ctx, q)
		r.noteProblem(unread)
		r.Revised = r.Revised[1:]
		if unread != nil {
			r.Revised = append(r.Revised, q.Invoice)
			continue
		}
		if slices.ContainsFunc(lines, func(l Result) bool { return l.Void }) {
			r.Watched = append(r.Watched, q.Customer)
		}
		if err := r.checkpoint(ctx, false); err != nil {
			return err
		}
	}
	return nil
}
