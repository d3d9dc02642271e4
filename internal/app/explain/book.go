package explain

import (
	"cmp"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// book is the facts about one account in one span.
type book struct {
	account
	span
	windows []*window
	earlier []*window // levels from before the span, and those that went to other accounts
	// lasting is set for a part of a period. It has the levels that the whole period counts, whichever part they are in.
	lasting  map[*window]bool
	items    []*items
	lines    []*line           // all of the account
	line     *line             // of the span, or nil
	formula  string            // the provider's, if a line has told it
	prospect prospect.Prospect // zero if it has a line
	doubled  time.Time         // since when two subscriptions would bill its usage; zero if they wouldn't

	now      time.Time
	provider string
	sources  []*source
	partial  bool // a database is missing
	hide     []string
	heldFor  func(string) string
}

// within returns the part of the book that lies in a span.
func (b *book) within(s span) *book {
	part := *b
	part.span, part.windows, part.items, part.earlier = s, nil, nil, slices.Clone(b.earlier)
	for _, w := range b.windows {
		if s.has(w.at) {
			part.windows = append(part.windows, w)
		} else if w.aggregate == "last" && w.at.Before(s.From) {
			part.earlier = append(part.earlier, w)
		}
	}
	for _, i := range b.items {
		if s.has(i.at) {
			part.items = append(part.items, i)
		}
	}
	return &part
}

// aggregate returns that of the latest window, or else the provider's formula. Without either, items are taken to add up.
func (b *book) aggregate() string {
	if len(b.windows) == 0 {
		return cmp.Or(b.formula, "sum")
	}
	return slices.MaxFunc(b.windows, func(a, b *window) int { return a.at.Compare(b.at) }).aggregate
}

// quantity returns what items count for, unless they are levels.
func (b *book) quantity(i *items) decimal.Decimal {
	if b.formula == "count" && i.kind != ofWindow && i.kind != copied {
		return decimal.NewFromInt(i.readable)
	}
	return i.sum
}

// hourOf returns the hour of the book that has a time, or is nearest to it.
func (b *book) hourOf(at time.Time) time.Time {
	if !at.Before(b.To) {
		at = b.To.Add(-time.Second)
	}
	return ledger.Later(at, b.From).UTC().Truncate(time.Hour)
}

// pending adds the step for usage that a window hasn't sent, and is yet to send or only counts.
func (b *book) pending(t *tally, w *window, quantity decimal.Decimal) {
	switch {
	case w.free():
		t.Steps.add(Free, quantity)
	case w.shadowed():
		t.Steps.add(BeforeWeir, quantity)
	case w.held == "" && w.behind:
		t.Steps.addFor(Unsent, "this usage waits behind an earlier item that needs a fix or a decision; "+
			"run weir queue to see what to do", quantity)
	case w.held == "":
		t.Steps.add(Unsent, quantity)
	default:
		t.Steps.addFor(Held, b.heldFor(w.held), quantity)
	}
}

// tally is what a book adds up to.
type tally struct {
	Ledger
	rows                           int64
	hours                          map[time.Time]decimal.Decimal
	dimensions, tenants, databases shares
	removed                        decimal.Decimal  // the part of Sent whose items are gone
	opening                        decimal.Decimal  // the level before the first hour
	lasting                        map[*window]bool // the levels that count
	rebuilt                        bool             // a part of Total comes from items, since its windows are gone
}

func newTally() *tally {
	return &tally{hours: map[time.Time]decimal.Decimal{}, dimensions: shares{}, tenants: shares{}, databases: shares{},
		lasting: map[*window]bool{}}
}

// use adds to the total.
func (t *tally) use(in *source, tenant string, quantity decimal.Decimal) {
	t.Total = t.Total.Add(quantity)
	t.tenants.add(tenant, quantity)
	t.databases.add(in.Label, quantity)
}

// place adds to an hour.
func (t *tally) place(hour time.Time, quantity decimal.Decimal) {
	t.hours[hour] = t.hours[hour].Add(quantity)
}

// shares are quantities by name.
type shares map[string]decimal.Decimal

func (s shares) add(name string, quantity decimal.Decimal) { s[name] = s[name].Add(quantity) }

// mostShares limits a list of shares. The last one then has all others.
const mostShares = 200

// list returns the shares, the largest first. What they lack of the total is a share too. Without any name, it returns nil.
func (s shares) list(total decimal.Decimal) (all []Share) {
	named := false
	for name, quantity := range s {
		named, total = named || name != "", total.Sub(quantity)
		all = append(all, Share{cmp.Or(name, noDimensions), quantity})
	}
	if !named {
		return nil
	}
	slices.SortFunc(all, func(a, b Share) int { return cmp.Or(b.Quantity.Cmp(a.Quantity), cmp.Compare(a.Name, b.Name)) })
	if !total.IsZero() {
		all = append(all, Share{notKept, total})
	}
	return First(all, mostShares)
}

// First returns at most n shares with the same sum: the last one has all that there is no room for.
func First(all []Share, n int) []Share {
	if len(all) <= n {
		return all
	}
	rest := Share{Name: others}
	for _, s := range all[n-1:] {
		rest.Quantity = rest.Quantity.Add(s.Quantity)
	}
	return append(slices.Clone(all[:n-1]), rest)
}
