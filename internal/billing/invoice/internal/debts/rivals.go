package debts

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Two prices of a customer are rivals if both collect, and nobody has said that both are meant to. Usage of a time that
// they share is owed once. So a line doesn't owe an item that a rival's line has. If both lack it, the first by
// rivalry.compare owes it.

// rivalry finds out, item by item, which part of what a line lacks is its own debt.
type rivalry struct {
	line    *store.Stored
	lines   []*store.Stored  // of its rivals
	running []settle.Running // the rivals that go on
	all     []settle.Running // all prices that do
	now     time.Time

	missed, elsewhere decimal.Decimal
	shared            map[*store.Stored]decimal.Decimal // what a rival's line lacks too, and this one owes
	billedNext        time.Time
	doubt             bool
}

// findRivals sets the findings about what else has billed a debt's usage, or may yet.
func (p *Planner) findRivals(ctx context.Context, s *store.Stored, d *settle.Debt, missed []*ledger.Entry,
	open *settle.Opening, meant settle.Meant,
) error {
	others, err := store.Overlapping(ctx, p.DB, s)
	if err != nil {
		return err
	}
	lacks := d.Lined && d.Amount.IsPositive()
	r := rivalry{line: s, all: open.Running, now: p.Now, shared: map[*store.Stored]decimal.Decimal{}}
	isMeant := func(subscription, price string) bool {
		return meant([2]string{d.Subscription, subscription}, [2]string{d.Price, price})
	}
	var harmless []int64
	for i := range others {
		o := &others[i]
		otherPrice := d.Lined && !isOf(s, o.Subscription, o.Item)
		switch {
		case s.DividesWith(o), otherPrice && (isMeant(o.Subscription, o.Price) || !collects(o) && o.Carried.IsZero()):
			harmless = append(harmless, o.ID)
		case lacks && otherPrice && s.Itemized() && o.Itemized() && s.Facts.Line.MeterID == o.Facts.Line.MeterID:
			harmless = append(harmless, o.ID)
			r.lines = append(r.lines, o)
		}
	}
	for _, price := range open.Running {
		shares := price.Since().Before(ledger.Earlier(d.End, d.Closes))
		if lacks && shares && !isOf(s, price.Subscription.ID, price.ID) && !isMeant(price.Subscription.ID, price.Price) {
			r.running = append(r.running, price)
		}
	}
	if !s.Itemized() {
		r.doubt = r.running != nil
	} else if r.lines != nil || r.running != nil {
		for _, it := range missed {
			r.add(it)
		}
	}
	found, err := store.FindRival(ctx, p.Config, s, harmless)
	d.Findings.Elsewhere = r.owedElsewhere(d)
	d.Findings.BilledNext = r.billedNext
	d.Findings.RivalLine = found.Rival || r.doubt || r.mayBeCharged()
	d.Findings.Restored = found.Restored
	return err
}

// isOf reports whether a line may be that of a subscription's item.
func isOf(s *store.Stored, subscription, item string) bool {
	return settle.MayMatch(s.Subscription, subscription) && settle.MayMatch(s.Item, item)
}

func collects(s *store.Stored) bool {
	line := s.Facts.Fresh()
	return line.Collects() && (s.Facts.Terms == nil || !s.Facts.Terms.Trial)
}

// add notes whose debt an item is that the line lacks.
func (r *rivalry) add(it *ledger.Entry) {
	units := verdict.UnitsOf(it, r.line.Facts.Formula)
	r.missed = r.missed.Add(units)
	lines := slices.DeleteFunc(slices.Clone(r.lines), func(o *store.Stored) bool { return !o.Span().Has(it.At) })
	if slices.ContainsFunc(lines, func(o *store.Stored) bool { return !o.Misses(it) || r.yieldsTo(o) }) {
		r.elsewhere = r.elsewhere.Add(units)
		return
	}
	for _, o := range lines {
		r.shared[o] = r.shared[o].Add(units)
		r.doubt = r.doubt || r.bothGoOn(o)
	}
	for _, price := range r.running {
		invoiced := slices.ContainsFunc(lines, func(o *store.Stored) bool { return o.Subscription == price.Subscription.ID })
		switch {
		case invoiced, !price.Bills(it.At):
		case !it.At.Before(price.Start.Truncate(time.Minute)):
			r.billedNext = ledger.Later(r.billedNext, price.End)
		case r.now.Sub(price.Start) < settle.LongDraft:
			r.billedNext = ledger.Later(r.billedNext, r.now)
		default:
			r.doubt = true
		}
	}
}

// yieldsTo reports whether a rival's line owes what both lack.
func (r *rivalry) yieldsTo(o *store.Stored) bool { return !r.bothGoOn(o) && r.compare(o, r.line) < 0 }

// bothGoOn reports whether somebody may yet say that both prices are meant.
func (r *rivalry) bothGoOn(o *store.Stored) bool {
	return r.goesOn(o, o.Item) && r.goesOn(r.line, r.line.Item)
}

func (r *rivalry) goesOn(s *store.Stored, item string) bool {
	return slices.ContainsFunc(r.all, func(price settle.Running) bool {
		return price.Subscription.ID == s.Subscription && settle.MayMatch(price.ID, item)
	})
}

// compare puts the line first that owes what both lack.
func (r *rivalry) compare(a, b *store.Stored) int {
	prefer := func(is func(*store.Stored) bool) int {
		switch {
		case is(a) == is(b):
			return 0
		case is(a):
			return -1
		default:
			return 1
		}
	}
	return cmp.Or(
		prefer(collects),
		prefer(func(s *store.Stored) bool { return r.goesOn(s, s.Item) }),
		prefer(func(s *store.Stored) bool { return r.goesOn(s, "") }),
		prefer(func(s *store.Stored) bool { return s.WrittenOff.Equal(s.Free) }),
		b.End.Compare(a.End),
		cmp.Compare(a.ID, b.ID))
}

// owedElsewhere returns settle.Findings.Elsewhere. A level, or a quantity in the price's units, can't be divided.
func (r *rivalry) owedElsewhere(d *settle.Debt) decimal.Decimal {
	switch {
	case !r.elsewhere.IsPositive():
		return decimal.Zero
	case !d.Findings.Level && !d.Findings.InPriceUnits:
		return r.elsewhere
	case r.elsewhere.Equal(r.missed):
		return d.Amount
	default:
		return decimal.Zero
	}
}

// mayBeCharged reports whether usage that the line owes may have been carried from a rival's line, or billed by hand.
func (r *rivalry) mayBeCharged() bool {
	for o, shared := range r.shared {
		if o.Charged().GreaterThan(o.Lacks.Add(o.Twice()).Sub(shared)) {
			return true
		}
	}
	return false
}
