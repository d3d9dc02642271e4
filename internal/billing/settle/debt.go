package settle

import (
	"cmp"
	"time"

	"github.com/shopspring/decimal"
)

// Debt is usage that no invoice will bill: what a finalized line lacks, or a gap. It is negative if the customer is
// owed something.
type Debt struct {
	Gap                      // if it is a line's, the cause is Late, and Used is the line's time
	Lined    bool            // it is a line's, and no gap
	Invoiced decimal.Decimal // by that line
	Amount   decimal.Decimal // all of the debt, with what is decided

	// These are parts of Amount.
	Rebillable decimal.Decimal // no line has it or will get it, so it can be sent again
	Late       decimal.Decimal // of Rebillable, what has provably come after the invoice
	Stuck      decimal.Decimal // its items wait for a person, as a rejected one does
	Shifted    decimal.Decimal // the line has billed it in place of the next one; negative

	Withdrawn decimal.Decimal // what people have abandoned, and so isn't in Amount
	Unit      int64           // how much usage a unit of Amount stands for, if more than 1
	Void      bool            // its invoice is void or replaced, so nothing that was carried from it is owed
	Credited  bool            // its invoice has credit notes
	Findings  Findings
	Decisions []Decision // so far, oldest first
	LastDay   time.Time  // of the latest verdict
	Own       *Quote     // the price of its own line; nil until the debt was read anew
	// Corrects is read with Own, for Findings.BelowZero. It is the latest earlier line that has billed as much usage.
	Corrects Quote
}

// Intent says what a write-off means. A person need not say.
type Intent string

// The intents.
const (
	Waived       Intent = "waived"
	BilledByHand Intent = "billed_by_hand"
)

// Decision settles a part of a debt. Decisions are only added: one with the other sign reverses a part.
type Decision struct {
	At         time.Time       `json:"at"`
	Carried    decimal.Decimal `json:"carried"`
	WrittenOff decimal.Decimal `json:"written_off"`
	Free       decimal.Decimal `json:"free"`               // the part of WrittenOff that would have cost nothing
	Stuck      decimal.Decimal `json:"stuck,omitzero"`     // the part of it that was Debt.Stuck
	Withdrawn  decimal.Decimal `json:"withdrawn,omitzero"` // the debt's at that time, unless Stuck is 0
	Intent     Intent          `json:"intent,omitempty"`
	// Dated is the time of the earlier carry that Carried corrects on its line. Zero: it goes to the open line.
	Dated time.Time `json:"dated,omitzero"`
	// Apart means that Dated is the open line's Apart instead.
	Apart bool `json:"apart,omitempty"`
	// Cost is the most that Carried could add to the open line, if the policy has relied on that.
	Cost decimal.NullDecimal `json:"cost,omitzero"`
	// OwnCost is what Carried would have cost on its own line. It is 0 if that wasn't recorded.
	OwnCost decimal.Decimal `json:"own_cost,omitzero"`
	// Onto is the open line. It shows a change of price before the event does.
	Onto *Line `json:"onto,omitempty"`
	// Floor is the other usage that it must keep for that cost.
	Floor decimal.Decimal `json:"floor,omitzero"`
	// If it doesn't, the customer has Overpaid, and is owed Amends: usage of that worth. They are a part of Free.
	Overpaid decimal.Decimal `json:"overpaid,omitzero"`
	Amends   decimal.Decimal `json:"amends,omitzero"`
	// ReportedAgain means that the decision takes a carry back because of Findings.Surplus.
	ReportedAgain bool `json:"reported_again,omitempty"`
	// Refund is what the policy has asked a person to refund. Such a decision may change no amount.
	Refund *Refund `json:"refund,omitempty"`
	// Manual means that a person has made the decision. It is stored as the actor.
	Manual bool `json:"-"`
}

// Empty reports whether there is nothing to record.
func (d *Decision) Empty() bool {
	return d.Carried.IsZero() && d.WrittenOff.IsZero() && d.Free.IsZero() && d.Refund == nil
}

// Common returns the part that two amounts have in common: the one that is nearer to 0, or 0 if their signs differ.
// That is 3 for 3 and 5, -3 for -3 and -5, and 0 for -3 and 5.
func Common(a, b decimal.Decimal) decimal.Decimal {
	switch {
	case a.Sign() != b.Sign():
		return decimal.Zero
	case a.Abs().LessThan(b.Abs()):
		return a
	}
	return b
}

// balance adds up the decisions about a debt.
//
// Invariant: Debt.Amount = carried + written off + owed + stuck.
type balance struct {
	owed  decimal.Decimal // undecided, and the policy's to settle; negative if the customer is owed it
	stuck decimal.Decimal // undecided, and a person's: see Debt.Stuck

	waived    decimal.Decimal
	corrected decimal.Decimal // how much more was waived before a correction
	unclear   decimal.Decimal // written off without an intent, so perhaps billed by hand
	lapsed    decimal.Decimal // written off while it was stuck, and abandoned since; the others are without it

	free     decimal.Decimal // with the amends
	mostFree decimal.Decimal // without them, before any correction
	amends   decimal.Decimal
	overpaid decimal.Decimal // the cost that the amends make up for

	carried  decimal.Decimal
	cost     decimal.Decimal // of the policy's carries: see Decision.Cost
	byPerson bool            // a person has carried a part, or may have billed one by hand
}

func (d *Debt) balance() (b balance) {
	var stuck, withdrawn, mostWaived decimal.Decimal
	b.owed = d.Amount
	for i := range d.Decisions {
		made := &d.Decisions[i]
		b.owed = b.owed.Sub(made.Carried).Sub(made.WrittenOff)
		b.free = b.free.Add(made.Free)
		b.amends = b.amends.Add(made.Amends)
		b.overpaid = b.overpaid.Add(made.Overpaid)
		b.mostFree = decimal.Max(b.mostFree, b.free.Sub(b.amends))
		b.carried = b.carried.Add(made.Carried)
		b.cost = b.cost.Add(made.Cost.Decimal)
		if made.Intent != Waived && !made.Empty() {
			b.byPerson = true
		}
		if !made.Stuck.IsZero() {
			stuck = stuck.Add(made.Stuck)
			withdrawn = made.Withdrawn
		}
		switch rest := made.WrittenOff.Sub(made.Free).Sub(made.Stuck); made.Intent {
		case Waived:
			b.waived = b.waived.Add(rest)
			mostWaived = decimal.Max(mostWaived, b.waived)
		case "":
			b.unclear = b.unclear.Add(rest)
		}
	}
	// A person has written off a rejected item of 500, which is no longer stuck. If it was abandoned, the debt has lost
	// the 500, and the write-off lapses. If it was sent after all, the write-off stays, with an unclear intent.
	unstuck := stuck.Sub(Common(stuck, d.Stuck))
	b.lapsed = Common(unstuck, d.Withdrawn.Sub(withdrawn))
	b.unclear = b.unclear.Add(unstuck).Sub(b.lapsed)
	b.stuck = d.Stuck.Sub(stuck).Add(unstuck)
	b.owed = b.owed.Add(b.lapsed).Sub(b.stuck)
	b.corrected = mostWaived.Sub(b.waived)
	return b
}

// settled returns how much is decided of the part that isn't stuck.
func (d *Debt) settled(b balance) decimal.Decimal { return d.Amount.Sub(d.Stuck).Sub(b.owed) }

// undecidedOf returns what is undecided of a part of the debt. Decisions count against that part first: if 700 of a debt
// of 1,000 are late and 500 were carried, 200 late ones are undecided.
func (d *Debt) undecidedOf(part decimal.Decimal, b balance) decimal.Decimal {
	return Common(Common(part.Sub(d.settled(b)), b.owed), b.owed.Add(b.stuck))
}

// Carriable returns what a person may carry, unless an obstacle refuses it.
func (d *Debt) Carriable() decimal.Decimal { return d.undecidedOf(d.Rebillable, d.balance()) }

// WriteOff returns a person's decision about all that is undecided.
func (d *Debt) WriteOff(intent Intent) Decision {
	b := d.balance()
	stuck := b.stuck.Sub(b.lapsed)
	return Decision{WrittenOff: b.owed.Add(stuck), Stuck: stuck, Withdrawn: d.Withdrawn, Intent: intent, Manual: true}
}

// ownLine returns the line on top of which some more of the debt would have been billed.
func (d *Debt) ownLine(amount decimal.Decimal, b balance) Line {
	own := d.Own.Line
	own.Decided = d.settled(b)
	paid, corrects := d.carryLine(amount, b)
	if corrects && paid.Adds(amount).GreaterThanOrEqual(own.Adds(amount)) {
		return paid
	}
	if !d.Lined && own.Decided.Add(amount).IsNegative() { // it corrects another line's usage, in any tier
		return Line{Currency: own.Currency, Tiers: []Tier{{Unit: own.dearest()}}, Off: own.Off}
	}
	// Tiers begin again with each price, but the customer doesn't pay for a period's dear ones twice. The first 1,000
	// cost 5 cents and further ones 1. If 1,000 were dropped and the new line bills 2,000, the debt is worth 1 cent each.
	onTop := own
	onTop.Quantity = own.Quantity.Add(d.Beside)
	if len(own.Tiers) > 1 && cheaperOnTop(own, onTop, amount) {
		return onTop
	}
	return own
}

// cheaperOnTop reports whether an amount costs less on top of its period's other usage than on a line of its own.
func cheaperOnTop(alone, onTop Line, amount decimal.Decimal) bool {
	if amount.IsNegative() { // a correction goes by the line that has priced its usage
		corrected := alone.Decided.Add(amount)
		before := onTop.worth(alone.Decided).Cmp(alone.worth(alone.Decided))
		after := onTop.worth(corrected).Cmp(alone.worth(corrected))
		if before+after != 0 {
			return before+after < 0
		}
	}
	return onTop.Adds(amount).LessThan(alone.Adds(amount))
}

// carryLine returns the rate at which the policy has carried the usage that an amount corrects, and whether that rate
// applies. 400 were dropped at 2 cents and carried at 1. A correction of -30 is then worth the 30 cents that were paid,
// and not 60. That holds only if what stays carried costs no more than on its own line.
func (d *Debt) carryLine(amount decimal.Decimal, b balance) (Line, bool) {
	stays := b.carried.Add(amount)
	correctsCarry := amount.IsNegative() && !stays.IsNegative()
	rateKnown := b.cost.IsPositive() && !b.byPerson && b.amends.IsZero()
	if !correctsCarry || !rateKnown {
		return Line{}, false
	}
	rate, _ := b.cost.QuoRem(b.carried, 12)
	paid := Line{Currency: d.Own.Currency, Tiers: []Tier{{Unit: rate}}}
	return paid, stays.Mul(rate).LessThanOrEqual(d.Own.worth(d.settled(b).Add(amount)))
}

// pricesCarries reports whether usage was carried to the debt's line or gap, and has a cost there.
func (d *Debt) pricesCarries() bool {
	return !d.CarriedIn.IsZero() && !d.Void && d.Cause != VoidedCarry
}

// policyCarriesIn adds up the decisions by which the policy has carried the debt to the line of some time.
func (d *Debt) policyCarriesIn(line Span) Decision {
	var bounded []Decision
	for _, made := range d.Decisions {
		if made.Cost.Valid {
			bounded = append(bounded, made)
		}
	}
	return sumIn(bounded, line)
}

// sumIn adds up the decisions whose items have a time within a line's. Dated and Onto are those of the latest.
func sumIn(decisions []Decision, line Span) (sum Decision) {
	for _, made := range decisions {
		at := cmp.Or(made.Dated, made.At)
		if !line.Has(at) {
			continue
		}
		sum.Dated = at
		sum.Carried = sum.Carried.Add(made.Carried)
		sum.Free = sum.Free.Add(made.Free).Sub(made.Amends)
		sum.Cost.Decimal = sum.Cost.Decimal.Add(made.Cost.Decimal)
		sum.OwnCost = sum.OwnCost.Add(made.OwnCost)
		sum.Floor = decimal.Max(sum.Floor, made.Floor)
		sum.Onto = cmp.Or(made.Onto, sum.Onto)
	}
	return sum
}

// Refund is what a customer is to be paid back. Both amounts are positive.
type Refund struct {
	Units decimal.Decimal `json:"units"`
	Worth Money           `json:"worth,omitzero"` // after discounts; zero if the price is unknown
}
