package invoice

import (
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/reconcile"
)

// unreachable has the causes that arise without a fault, because a line closes or is dropped while usage is under way.
var unreachable = []Code{Late, JustBefore, DuringGrace, NoLine, MissedLevel, AtStart, AtEnd, Unsent, customerGone}

// hasPolicy reports whether a meter has a standing policy.
func (c *Config) hasPolicy(meter string) bool {
	_, has := c.WriteOffUpTo[meter]
	return has
}

// governs reports whether the standing policy is responsible for a line's whole difference.
func (c *Config) governs(r *Result) bool {
	if r.Invoice == "" && r.Status == Equal { // a person checks where usage that was carried has gone
		return false
	}
	fault := func(cause Cause) bool { return !slices.Contains(unreachable, cause.Code) }
	billedElsewhere := r.facts.Line.Credited || r.facts.Guessed || r.facts.Itemized // perhaps
	return c.hasPolicy(r.Meter) && !slices.ContainsFunc(r.Causes, fault) && !billedElsewhere
}

// next is what becomes of usage that isn't carried. Of several, the last one here holds.
type next int

const (
	toWriteOff  next = iota // within the policy's limit
	toLastDay               // of the open line, which may reach a cheaper tier; then toWriteOff
	toLaterLine             // the customer has a subscription, whose next invoice can't take it
	toPerson
	toNextRound
	toNextSweep
)

// verdict is what becomes of usage that isn't carried, and why.
type verdict struct {
	then next
	why  string
}

func (v verdict) or(then next, why string) verdict {
	if then > v.then || then == v.then && v.why == "" {
		return verdict{then: then, why: why}
	}
	return v
}

// waived returns what was written off although it had a cost.
func (s *Stored) waived() decimal.Decimal { return s.WrittenOff.Sub(s.Free) }

// undecided reports whether some of the line's usage is still under way, or the line may yet turn out to be a trial.
func (s *Stored) undecided() bool {
	return s.hasCause(Unsent) || s.Invoice != "" && s.Status == Differs && s.facts.Terms == nil
}

// overWrittenOff returns what takes back the part of a write-off that a later correction has made unnecessary.
func (s *Stored) overWrittenOff() decimal.Decimal {
	if !s.Open().IsNegative() || !s.waived().IsPositive() {
		return decimal.Zero
	}
	return decimal.Max(s.Open(), s.waived().Neg())
}

// refundable reports whether a line that has too much bills something that the customer hasn't used. An earlier level
// was used, and so was the next period's first minute. A time-weighted level's last minutes are billed ahead by design.
func (s *Stored) refundable() bool {
	return s.facts.Formula != reconcile.Last && !s.hasCause(AtEnd) && !s.facts.Ahead
}

func (s *Stored) shortfall() string {
	if s.Invoice == "" {
		return "no invoice has a line for the usage"
	}
	return "invoice " + s.Invoice + " lacks the usage"
}
