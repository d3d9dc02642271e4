package proof

import (
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Hour is what weir has sent of one customer's usage of one meter in one hour, and the provider's sum.
type Hour struct {
	Formula   ledger.Formula
	Sent      ledger.Total   // what the provider has accepted
	Uncertain []ledger.Event // the items that it may or may not have got
	Found     decimal.Decimal
	Blur      decimal.Decimal // how far Found may be off by rounding
	// InFlight reports that an item is on its way, or may have arrived only just now. Until is when it will be in the
	// sum, or zero if that isn't known.
	InFlight bool
	Until    time.Time
}

// Status is the answer to "do the sums agree?".
type Status string

// The statuses.
const (
	Agrees   Status = "agrees"    // the sums are equal
	Differs  Status = "differs"   // they are not
	InFlight Status = "in_flight" // can't be compared yet: an item may be on its way
	Unclear  Status = "unclear"   // equal, or nearly, in more than one way

	Forgotten Status = "forgotten" // can't be compared any more: weir may have removed a part of its sum
)

// Comparison is what an hour's sum proves.
type Comparison struct {
	Agreement       Status
	Why             string          // it is unclear, or in flight
	Expected, Found decimal.Decimal // without what rounding has added
	Findings        []Finding       // one for each uncertain item
	// Judged reports that the sum has been held against the uncertain items. Otherwise they only share Why.
	Judged bool
}

// Compare trusts the provider's word: what it has accepted is counted, unless it has reported otherwise since. So whatever
// the sum has beyond the accepted items must come from uncertain ones.
func (h Hour) Compare() Comparison {
	c := Comparison{Found: h.Sharpened()}
	numbers := h.Sent.Numbers(h.Formula)
	if len(numbers) == 0 {
		c.Agreement = Unclear
		c.Expected = c.Found
		c.Why = "the latest event was cancelled, and weir doesn't know the one before"
		c.Findings = cannotTell(len(h.Uncertain), c.Why)
		return c
	}
	c.Expected = Nearest(numbers, c.Found)
	if h.InFlight {
		c.Agreement = InFlight
		c.Why = "an item of this hour is still being sent, or was finished just now: compare again " + h.later()
		c.Findings = cannotTell(len(h.Uncertain), c.Why)
		return c
	}
	var mayHide bool
	c.Findings, mayHide = h.judgeUncertain(c.Expected, c.Found)
	c.Judged = true
	switch {
	case !Same(c.Expected, c.Found):
		c.Agreement = Differs
	case mayHide:
		c.Agreement = Unclear
		c.Why = "the sums are equal, but an uncertain item may make up for a missing one"
	default:
		c.Agreement = Agrees
	}
	return c
}

func (h Hour) later() string {
	if h.Until.IsZero() {
		return "once it has arrived"
	}
	return "after " + h.Until.Truncate(time.Second).Add(time.Second).UTC().Format(time.RFC3339)
}

// Sharpened returns the exact sum of the accepted items and some uncertain ones that Found stands for, or else Found.
func (h Hour) Sharpened() decimal.Decimal {
	if h.Blur.IsZero() {
		return h.Found
	}
	sums := []decimal.Decimal{h.Sent.Sum}
	for _, item := range h.Uncertain {
		from := sums
		if len(h.Uncertain) > mostCombined { // only none and all are recognised
			from = sums[len(sums)-1:]
		}
		for _, sum := range from {
			sums = append(sums, sum.Add(item.Value))
		}
	}
	return sharpen(h.Found, h.Blur, sums...)
}
