package explain

import (
	"fmt"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/invoice"
)

// foreign reports whether the line could be compared, but weir had no usage at all for it.
func (b *book) foreign(t *tally) bool {
	return b.line.Status == invoice.NotCompared && b.line.bills() && len(t.hours)+len(b.items) == 0 && !b.lostItems() && !b.partial
}

// causes has the causes of a stored line that concern accepted usage. The others are in the ledger, as they are now.
var causes = map[Code][]invoice.Code{
	Late:         {invoice.JustBefore, invoice.DuringGrace},
	Boundary:     {invoice.AtStart, invoice.AtEnd},
	SameSecond:   {invoice.SameSecond},
	SomebodyElse: {invoice.MoreAtProvider},
	Missing:      {invoice.LessAtProvider},
}

// unaccepted has the causes of the items that count, though the provider hasn't accepted them.
var unaccepted = []invoice.Code{invoice.Uncertain, invoice.Unsent, invoice.Quarantined, invoice.Rejected}

// invoiced leads from what was sent to the line.
func (b *book) invoiced(t *tally) *Invoice {
	l := b.line
	var steps Steps
	rest := func() decimal.Decimal { return l.Quantity.Sub(steps.after(t.Sent)) }
	late, doubtful := b.timing(t)
	if l.bills() {
		steps.add(Late, late) // the items know better than a comparison that may be an hour old
	}
	var left decimal.Decimal // to another program
	if l.bills() && slices.ContainsFunc(b.windows, (*window).shadowed) {
		left = t.Steps.of(BeforeWeir).Neg()
		steps.add(OldReporter, left)
	}
	if l.facts.Divided && l.facts.Line.DivideBy > 1 {
		usage := steps.after(t.Sent)
		packages, part := usage.QuoRem(decimal.NewFromInt(l.facts.Line.DivideBy), 0)
		if l.facts.Line.RoundUp && part.IsPositive() {
			packages = packages.Add(decimal.NewFromInt(1))
		}
		steps.addFor(Divided, fmt.Sprintf("the invoice counts in packages of %d", l.facts.Line.DivideBy), packages.Sub(usage))
	}
	steps.add(Boundary, l.facts.LastMinute)
	if l.Status == invoice.Differs {
		for code, stored := range causes {
			steps.add(code, l.caused(surely, stored...))
		}
		// The comparison also knows of items that were first sent in time, and accepted too late.
		if stored := l.caused(surely, invoice.Late); late.IsZero() || !l.facts.Divided && b.knowsLater(t, stored, late) {
			steps.add(Late, stored.Sub(late))
		}
	}
	if usage := steps.after(t.Sent); usage.IsNegative() && l.Quantity.IsZero() {
		steps.add(BelowZero, usage.Neg())
	}
	// The items show only each hour's latest level. The comparison knows if an earlier one may be the line's.
	someLevel := slices.ContainsFunc(b.items, b.mayBeTheLevel) || !l.caused(possibly, unaccepted...).IsZero()
	if b.mayHaveArrived(rest(), doubtful) || b.levelled() && someLevel {
		steps.add(Arrived, rest())
	}
	if gone := l.Expected.Decimal.Sub(t.Total); l.Expected.Valid && gone.IsPositive() && rest().IsPositive() && b.lostItems() {
		steps.add(Removed, decimal.Min(gone, rest()))
	}
	switch open := rest(); {
	case open.Abs().LessThan(crumbs), l.facts.Line.Truncated && open.IsNegative() && open.GreaterThan(decimal.NewFromInt(-1)),
		open.LessThan(l.facts.Line.Less) && open.Neg().LessThan(l.facts.Line.More):
		steps.add(Rounded, open)
	case l.Status == invoice.Differs && isPart(open, l.caused(possibly, invoice.Late, invoice.JustBefore, invoice.DuringGrace)),
		b.levelled() && !steps.of(Late).IsZero() && open.Equal(l.caused(surely, unaccepted...)), // a late level replaces them
		l.Status == invoice.Equal && open.Equal(steps.of(Late).Neg()):                           // they correct usage that the line lacks too
		steps.add(Late, open)
	case !left.IsZero() && !b.partial && (b.levelled() || !open.Add(left).IsNegative()):
		steps.add(OldDifference, open)
	case b.foreign(t) && b.beforeWeir():
		steps.addFor(BeforeWeir, "the period ended before weir had any usage of this customer", open)
	case b.foreign(t):
		steps.add(SomebodyElse, open)
	case l.Status == invoice.Equal && b.levelled() && !b.partial && b.mayBeRepriced():
		steps.addFor(Late, "the level came as the price changed, so the period's next line takes it into account", open)
	case l.Status == invoice.NotCompared:
		steps.addFor(NotCompared, l.Why, open)
	default:
		steps.add(b.nameless(), open)
	}
	shown := l.shown()
	shown.Steps = steps.worded(b.provider)
	return shown
}

// knowsLater reports whether the comparison has found late items besides those that were first sent too late. It has if its
// amount leads to the line, or else if that is greater and no level.
func (b *book) knowsLater(t *tally, stored, late decimal.Decimal) bool {
	if !stored.IsZero() && t.Sent.Add(stored).Equal(b.line.Quantity) {
		return true
	}
	return !b.levelled() && stored.Abs().GreaterThan(late.Abs())
}

// isPart reports whether an amount lies between 0 and a whole, which it may equal.
func isPart(amount, whole decimal.Decimal) bool {
	return amount.Sign() == whole.Sign() && !amount.Abs().GreaterThan(whole.Abs())
}

// mayHaveArrived reports whether the items that were sent in time and aren't accepted account for an amount. Only a part of
// them does if the comparison has found no better cause.
func (b *book) mayHaveArrived(amount, doubtful decimal.Decimal) bool {
	partly := !b.line.caused(possibly, invoice.Uncertain, invoice.Unsent, invoice.Quarantined, invoice.Abandoned).IsZero()
	return amount.Equal(doubtful) || partly && isPart(amount, doubtful)
}

func (b *book) levelled() bool { return b.aggregate() == "last" }

// mayBeRepriced reports whether no line with the same price follows this one.
func (b *book) mayBeRepriced() bool {
	return !slices.ContainsFunc(b.lines, func(next *line) bool {
		return next.Start.Equal(b.line.End) && next.Price == b.line.Price
	})
}

// mayBeTheLevel reports whether the line has the level of an item that may have arrived, and isn't accepted.
func (b *book) mayBeTheLevel(i *items) bool {
	return i.dimensions == nil && i.doubtful() && i.level.Equal(b.line.Quantity)
}

func (i *items) doubtful() bool {
	return i.fate != "" && i.fate != Rejected && (i.attempted != nil || i.fate == Uncertain)
}

// beforeWeir reports whether the customer's first usage in weir is after the book's.
func (b *book) beforeWeir() bool {
	return !slices.ContainsFunc(b.sources, func(d *source) bool { return slices.ContainsFunc(d.used, b.To.After) })
}

// timing returns what the line lacks of the items that were first sent after it was fixed, and what it may have of those that
// were sent in time and aren't accepted.
func (b *book) timing(t *tally) (late, doubtful decimal.Decimal) {
	var level *items // the latest that was in time
	for _, i := range b.items {
		inTime := !b.line.missedBy(i.attempted)
		switch {
		case i.dimensions != nil:
		case i.fate == "" && !inTime:
			late = late.Sub(b.quantity(i))
		case i.fate == "" && (level == nil || i.last.After(level.last)):
			level = i
		case inTime && i.doubtful():
			doubtful = doubtful.Add(b.quantity(i))
		}
	}
	switch {
	case !b.levelled():
		return late, doubtful
	case late.IsZero():
		return late, decimal.Zero
	case level == nil:
		return t.Sent.Neg(), decimal.Zero
	}
	return level.level.Sub(t.Sent), decimal.Zero
}
