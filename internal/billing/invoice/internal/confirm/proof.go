package confirm

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// proof is a stored line, and the items of its period. It asks what the provider has counted, not what is owed.
type proof struct {
	verdict.Result
	id       int64
	due      *time.Time   // weir.invoice_lines.prove_at
	disputes []feeds.Span // of the unsettled lines of its account

	sent    ledger.Total    // of the accepted items that may be on the line
	unclear bool            // so may one that isn't accepted, which could make up for a missing one
	waiting []*ledger.Entry // those that aren't confirmed, unless they are disputed

	// released counts the waiting items that were too many to hold, by the minute in which they were enqueued.
	released map[time.Time]int
}

// waits reports whether an entry, its cancellation, or perhaps a twin of it, waits for confirmation.
func waits(e *ledger.Entry) bool {
	return e != nil && (e.State == machine.Accepted || e.Copied && e.State == machine.Confirmed || waits(e.Cancel))
}

// awaits reports whether an item of the line's period waits for confirmation, and isn't disputed.
func (p *proof) awaits(e *ledger.Entry) bool {
	return waits(e) && !slices.ContainsFunc(p.disputes, func(s feeds.Span) bool { return s.Has(e.At) })
}

// add adds an item of the line's customer, if it is of the line's period.
func (p *proof) add(e *ledger.Entry) {
	if e.Meter != p.Meter || !p.Span().Has(e.At) {
		return
	}
	if p.awaits(e) {
		p.waiting = append(p.waiting, e)
	}
	switch {
	case !p.MayHave(e):
		return
	case p.MayHave(e.Cancel):
		e = e.Cancel
	default:
		p.sent.Plus(verdict.TotalOf(e, p.Facts.Formula))
	}
	p.unclear = p.unclear || !e.Arrived()
}

// equalsSent reports whether the line equals all that can be on it.
func (p *proof) equalsSent(forgotten time.Time) bool {
	if p.Invoice == "" || p.Facts.Why != "" || p.ReplacedBy != "" || p.unclear || !p.Start.After(forgotten) {
		return false
	}
	return p.Shows(p.sent.Numbers(p.Facts.Formula)[0])
}

// proven returns the waiting items that the provider must have counted: the line equals all that can be on it, and
// wouldn't without the item. A level proves the earlier ones with it, since they can't change the bill.
func (p *proof) proven(forgotten time.Time) (items []*ledger.Entry) {
	if !p.equalsSent(forgotten) {
		return nil
	}
	formula := p.Facts.Formula
	all := p.sent.Numbers(formula)[0]
	var enough decimal.Decimal // the least positive part that the line is known to show; it shows any larger one too
	showsPart := func(part decimal.Decimal) bool {
		if enough.IsPositive() && part.GreaterThanOrEqual(enough) {
			return true
		}
		shown := !p.Shows(all.Sub(part))
		if shown && part.IsPositive() && p.DivideBy <= 1 { // a divided line may fit two ranges of usage
			enough = part
		}
		return shown
	}
	for _, e := range p.waiting {
		both := []*ledger.Entry{e}
		part := verdict.UnitsOf(e, formula)
		if formula == ledger.Last {
			part = all
		}
		if p.MayHave(e.Cancel) {
			both = append(both, e.Cancel)
			part = part.Neg()
		}
		if p.MayHave(e) && (e.Value.IsZero() || showsPart(part)) {
			items = append(items, both...)
		}
	}
	return items
}

// sumsFor is how long after usage its hour can be compared with the provider's sum.
func sumsFor() time.Duration { return reconcile.Defaults().Keep }

// lapsed returns the waiting items of a closed line that no sum can confirm any more.
func (p *proof) lapsed(now time.Time) (items []*ledger.Entry) {
	if !p.Closed() {
		return nil
	}
	for _, e := range p.waiting {
		if now.Sub(e.At) <= sumsFor() {
			continue
		}
		items = append(items, e)
		if e.Cancel != nil {
			items = append(items, e.Cancel)
		}
	}
	return items
}

// next returns when to look at the line again, or nil for never. If items were offered for confirmation, the next look
// finds those that had to be left.
func (p *proof) next(now time.Time, offered bool) *time.Time {
	last := p.End.Add(sumsFor())
	again := now.Add(max(now.Sub(p.End), 24*time.Hour))
	switch {
	case offered && now.Before(last):
		return new(ledger.Earlier(again, last))
	case offered:
		return &again
	case now.Before(last):
		return &last
	}
	return nil
}
