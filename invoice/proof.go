package invoice

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// proof is a stored line, and the items of its period. It asks what the provider has counted, not what is owed.
type proof struct {
	Result
	id       int64
	due      *time.Time // weir.invoice_lines.prove_at
	disputes []Span     // of the unsettled lines of its account

	sent    ledger.Total    // of the accepted items that may be on the line
	unclear bool            // so may one that isn't accepted, which could make up for a missing one
	waiting []*ledger.Entry // those that aren't confirmed, unless they are disputed
}

// waits reports whether an entry, its cancellation, or perhaps a twin of it, waits for confirmation.
func waits(e *ledger.Entry) bool {
	return e != nil && (e.State == machine.Accepted || e.Copied && e.State == machine.Confirmed || waits(e.Cancel))
}

// mayHave reports whether an item may have reached the provider before the line was fixed.
func (p *proof) mayHave(e *ledger.Entry) bool {
	return e != nil && e.State != machine.Rejected && !neverSent(e) && !fate(e, &p.Line).sure
}

// add adds an item, if it is of the line's period.
func (p *proof) add(e *ledger.Entry) {
	if e.Meter != p.Meter || !p.span().has(e.At) || !slices.Contains(p.names(), e.Customer) {
		return
	}
	if waits(e) && !slices.ContainsFunc(p.disputes, func(s Span) bool { return s.has(e.At) }) {
		p.waiting = append(p.waiting, e)
	}
	switch {
	case !p.mayHave(e):
		return
	case p.mayHave(e.Cancel):
		e = e.Cancel
	default:
		p.sent.Plus(totalOf(e, p.facts.Formula))
	}
	p.unclear = p.unclear || !e.Arrived()
}

// shows reports whether the line may stand for some usage, whether or not it shows that divided.
func (p *proof) shows(usage decimal.Decimal) bool {
	usage = p.billable(usage)
	r := reading{tally: &tally{Result: &p.Result}, divided: p.DivideBy > 1}
	return r.matches(usage) || r.matches(r.scale(usage))
}

// proven returns the waiting items that the provider must have counted: the line equals all that can be on it, and
// wouldn't without the item. A level proves the earlier ones with it, since they can't change the bill.
func (p *proof) proven(forgotten time.Time) (items []*ledger.Entry) {
	formula := p.facts.Formula
	if p.Invoice == "" || p.facts.Why != "" || p.ReplacedBy != "" || p.unclear || !p.Start.After(forgotten) {
		return nil
	}
	all := p.sent.Numbers(formula)[0]
	if !p.shows(all) {
		return nil
	}
	for _, e := range p.waiting {
		both := []*ledger.Entry{e}
		part := unitsOf(e, formula)
		if formula == reconcile.Last {
			part = all
		}
		if p.mayHave(e.Cancel) {
			both = append(both, e.Cancel)
			part = part.Neg()
		}
		if p.mayHave(e) && (e.Value.IsZero() || !p.shows(all.Sub(part))) {
			items = append(items, both...)
		}
	}
	return items
}

// closed reports whether nothing is left to bill for a line that isn't unsettled: it is right, its difference was
// carried or written off, or its usage is free or in an invoice item.
func (p *proof) closed() bool {
	if p.Invoice == "" {
		g := p.gap()
		free := slices.Contains([]settle.Cause{settle.Trial, settle.Pause, settle.InItem}, g.Cause)
		return p.flawed() || free || !g.Covered.IsZero()
	}
	return p.ReplacedBy == "" && (p.Status == Equal || p.flawed() || p.facts.Terms != nil && p.facts.Terms.Trial)
}

// sumsFor is how long after usage its hour can be compared with the provider's sum.
func sumsFor() time.Duration { return reconcile.Defaults().Keep }

// lapsed returns the waiting items of a closed line that no sum can confirm any more.
func (p *proof) lapsed(now time.Time) (items []*ledger.Entry) {
	if !p.closed() {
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
