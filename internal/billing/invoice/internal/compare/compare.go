package compare

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Outcome is what a comparison has found.
type Outcome struct {
	Lines      []verdict.Result
	Requests   int
	Unreadable int    // items that name no customer, and that the lane can't read
	Incomplete string // why something that was asked for wasn't read from the provider, or ""
}

// Invoices reads the invoices that q selects, and gives each of their metered lines its result.
func Invoices(ctx context.Context, c *scope.Config, q feeds.Query) (*Outcome, error) {
	budget := &feeds.Budget{Max: q.MaxRequests}
	var meters map[string]reconcile.Meter
	noMeters := budget.Spend()
	if noMeters == nil {
		meters, noMeters = c.Records.MetersByEvent(ctx)
	}
	lines, incomplete := c.Provider.Lines(ctx, q, budget)

	names := c.MeterNames(ctx, meters)
	all := newComparison(c, verdict.NewResults(lines, names, fetch.Wrap("the meters couldn't be read", noMeters), q.Meter), budget)
	if q.Customer == "" && q.Invoice == "" {
		all.items = ledger.OfAll // so that those without a customer are counted
	}
	err := scope.InOrder(ctx, c.Check, all.run)
	report := &Outcome{Lines: all.lines}
	switch {
	case scope.IsAbsent(err):
		report.Lines = verdict.NewResults(lines, names, err, q.Meter)
	case err != nil:
		return nil, fmt.Errorf("compare invoices: %w", err)
	default:
		report.Unreadable = all.sheet.Unreadable
	}
	report.Requests = budget.Used
	switch {
	case err != nil:
		report.Incomplete = err.Error()
	case incomplete != nil:
		report.Incomplete = incomplete.Error()
	case noMeters != nil:
		report.Incomplete = noMeters.Error()
	case all.unread != nil:
		report.Incomplete = all.unread.Error()
	}
	return report, ctx.Err()
}

// Lines gives some lines their results. unread is why the provider couldn't tell the terms of one of them.
func Lines(ctx context.Context, c *scope.Config, lines []verdict.Result, b *feeds.Budget) (unread, err error) {
	all := newComparison(c, lines, b)
	err = all.run(ctx)
	return all.unread, err
}

// AccountsForAll reports whether the items that weir can read should be all usage of a line's account in some time.
// They aren't if retention has removed some, or if another job reports a part, as around a cutover.
func AccountsForAll(ctx context.Context, c *scope.Config, of *verdict.Result, in feeds.Span, now time.Time) (bool, error) {
	line := verdict.Result{
		Customer: of.Customer, Start: in.Start, End: in.End, Drafted: now, Fixed: now,
		Meter: of.Meter,
		Facts: verdict.Facts{Formula: of.Facts.Formula},
	}
	all := newComparison(c, []verdict.Result{line}, nil) // these steps make no request
	if err := scope.InOrder(ctx, all.count, all.addReported); err != nil {
		return false, err
	}
	return in.Start.After(all.forgotten) && all.sheet.Tallies[0].HasAllUsage(), nil
}

// comparison is the lines that are compared together.
type comparison struct {
	*scope.Config
	lines  []verdict.Result
	items  ledger.Selection
	budget *feeds.Budget

	sheet     *verdict.Sheet
	forgotten time.Time // up to then, items may have been removed
	unread    error     // why the provider couldn't tell the terms of some line
}

func newComparison(c *scope.Config, lines []verdict.Result, b *feeds.Budget) *comparison {
	return &comparison{Config: c, lines: lines, items: ledger.OfCustomers(verdict.NamesOf(lines)), budget: b}
}

// run gives each line its result.
func (c *comparison) run(ctx context.Context) error {
	return scope.InOrder(ctx, c.startAtPrices, c.noteReplaced, c.judgeLines, c.judgeAsShown)
}

func (c *comparison) judgeLines(ctx context.Context) error {
	return scope.InOrder(ctx, c.count, c.addOtherLanes, c.addLevels, c.moveSurpluses, c.addReported, c.judgeTallies, c.listUnexplained, c.doubtBounds)
}

// judgeAsShown judges a line by the period that it shows, if it has more than the usage since its price began.
func (c *comparison) judgeAsShown(ctx context.Context) error {
	if !verdict.ResetAsShown(c.lines) {
		return nil
	}
	return c.judgeLines(ctx)
}

func (c *comparison) judgeTallies(ctx context.Context) error {
	intended := sync.OnceValue(func() func(string, [2]string, [2]string) bool {
		covers, _ := periods.Intended(ctx, c.DB, c.Lane) // in doubt, the line differs
		return covers
	})
	c.sheet.Judge(c.forgotten, c.asker(ctx), func(customer string, subscriptions, prices [2]string) bool {
		return intended()(customer, subscriptions, prices)
	})
	return nil
}

// count gives each line that can be compared a tally of the lane's items.
func (c *comparison) count(ctx context.Context) (err error) {
	c.unread = nil
	c.sheet = verdict.NewSheet(c.lines, c.WriteOffUpTo)
	if len(c.sheet.Tallies) == 0 {
		return nil
	}
	since := c.sheet.Since
	c.forgotten, err = c.EachRun(ctx, since, c.items.StampedSince(since), c.sheet.Runs(), c.sheet.Add)
	return err
}

func (c *comparison) listUnexplained(ctx context.Context) error {
	if _, lists := c.Provider.(feeds.UpdateFeed); lists { // Metronome's filters leave usage out on purpose
		c.sheet.ListUnexplained(c.asker(ctx))
	}
	return nil
}

// asker returns a function that asks the provider about a line, and notes its first error.
func (c *comparison) asker(ctx context.Context) verdict.AskTerms {
	return func(l *feeds.Line) (feeds.Terms, error) {
		terms, err := c.Provider.Terms(ctx, l, c.budget)
		if c.unread == nil {
			c.unread = err
		}
		return terms, err
	}
}
