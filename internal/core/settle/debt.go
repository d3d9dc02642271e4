package settle

import (
	"cmp"
	"time"

	"github.com/shopspring/decimal"
)

// Debt is usage that no invoice will bill: what a finalized line lacks, or a gap. It is negative if the customer is
// owed something.
type Debt struct {
	Gap                      // of a line, only Used, and the place with the cause Late
	Lined    bool            // it is a line's
	Invoiced decimal.Decimal // by that line
	Amount   decimal.Decimal

	// These are parts of Amount.
	Missed  decimal.Decimal // the provider can bill it on another line
	Late    decimal.Decimal // of Missed, what has provably come after the invoice
	Stuck   decimal.Decimal // it waits for a person, as a rejected item does
	Shifted decimal.Decimal // the line has billed it in place of the next one

	Withdrawn decimal.Decimal // what people have abandoned, and so isn't in Amount
	Unit      int64           // how much usage a unit of Amount stands for, if more than 1
	Void      bool            // its invoice is, so nothing that was carried from it is owed
	Credited  bool            // its invoice has credit notes
	Obstacles []Obstacle
	Decisions []Decision
	LastDay   time.Time // of the latest verdict
	Own       *Quote    // nil until the debt was read anew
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
	// Cost is the most that Carried could add to the open line, if the policy has relied on that.
	Cost decimal.NullDecimal `json:"cost,omitzero"`
	// Onto is that line. It shows a change of price before the event does.
	Onto *Line `json:"onto,omitempty"`
	// Floor is the other usage that it must keep for that cost.
	Floor decimal.Decimal `json:"floor,omitzero"`
	// If it doesn't, the customer has Overpaid, and is owed Amends: usage of that worth. They are a part of Free.
	Overpaid decimal.Decimal `json:"overpaid,omitzero"`
	Amends   decimal.Decimal `json:"amends,omitzero"`
}

// Empty reports whether the decision changes no amount.
func (d *Decision) Empty() bool {
	return d.Carried.IsZero() && d.WrittenOff.IsZero() && d.Free.IsZero()
}

// Common returns the amount that is nearer to 0, or 0 if their signs differ.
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
	owed, stuck decimal.Decimal // what is undecided: the policy's part, and a person's
	waived      decimal.Decimal
	corrected   decimal.Decimal // how much more was waived before a correction
	unclear     decimal.Decimal // written off, and perhaps billed by hand
	free        decimal.Decimal // with the amends
	mostFree    decimal.Decimal // without them, before any correction
	amends      decimal.Decimal
	overpaid    decimal.Decimal // what the amends are for
	lapsed      decimal.Decimal // written off while it was stuck, and abandoned since; the others are without it

	carried, cost decimal.Decimal // by the policy: see Decision.Cost
	byPerson      bool            // somebody else has decided a part
}

func (d *Debt) balance() (b balance) {
	var stuck, withdrawn, most decimal.Decimal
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
		b.byPerson = b.byPerson || made.Intent != Waived && !made.Empty()
		if !made.Stuck.IsZero() {
			stuck = stuck.Add(made.Stuck)
			withdrawn = made.Withdrawn
		}
		switch rest := made.WrittenOff.Sub(made.Free).Sub(made.Stuck); made.Intent {
		case Waived:
			b.waived = b.waived.Add(rest)
			most = decimal.Max(most, b.waived)
		case "":
			b.unclear = b.unclear.Add(rest)
		}
	}
	unstuck := stuck.Sub(Common(stuck, d.Stuck))
	b.lapsed = Common(unstuck, d.Withdrawn.Sub(withdrawn))
	b.unclear = b.unclear.Add(unstuck).Sub(b.lapsed)
	b.stuck = d.Stuck.Sub(stuck).Add(unstuck)
	b.owed = b.owed.Add(b.lapsed).Sub(b.stuck)
	b.corrected = most.Sub(b.waived)
	return b
}

// settled returns how much is decided of the part that isn't stuck.
func (d *Debt) settled(b balance) decimal.Decimal { return d.Amount.Sub(d.Stuck).Sub(b.owed) }

// within returns what is undecided of a part of the debt. Decisions count against that part first.
func (d *Debt) within(part decimal.Decimal, b balance) decimal.Decimal {
	return Common(Common(part.Sub(d.settled(b)), b.owed), b.owed.Add(b.stuck))
}

// Carriable returns what a person may carry, unless an obstacle refuses it.
func (d *Debt) Carriable() decimal.Decimal { return d.within(d.Missed, d.balance()) }

// WriteOff returns a person's decision about all that is undecided.
func (d *Debt) WriteOff(intent Intent) Decision {
	b := d.balance()
	stuck := b.stuck.Sub(b.lapsed)
	return Decision{WrittenOff: b.owed.Add(stuck), Stuck: stuck, Withdrawn: d.Withdrawn, Intent: intent}
}

// OwnCost returns what some more of the debt would have cost in its own period. It needs Own.
func (d *Debt) OwnCost(amount decimal.Decimal) decimal.Decimal {
	return d.ownLine(amount, d.balance()).Adds(amount)
}

// ownLine returns the line on top of which some more of the debt would have been billed.
func (d *Debt) ownLine(amount decimal.Decimal, b balance) Line {
	own := d.Own.Line
	own.Decided = d.settled(b)
	if paid, corrects := d.carryLine(amount, b); corrects && paid.Adds(amount).GreaterThanOrEqual(own.Adds(amount)) {
		return paid
	}
	if !d.Lined && own.Decided.Add(amount).IsNegative() { // it corrects another line's usage, in any tier
		return Line{Price: Price{Currency: own.Currency, Tiers: []Tier{{Unit: own.dearest()}}}, Off: own.Off}
	}
	// Tiers begin again with each price. The customer doesn't pay for a period's dear ones twice.
	onTop := own
	onTop.Quantity = own.Quantity.Add(d.Beside)
	dearerFor := func(total decimal.Decimal) int { return onTop.worth(total).Cmp(own.worth(total)) }
	var dearer int
	if amount.IsNegative() { // a correction goes by the line that has priced its usage
		dearer = dearerFor(own.Decided) + dearerFor(own.Decided.Add(amount))
	}
	if len(own.Tiers) > 1 && cmp.Or(dearer, onTop.Adds(amount).Cmp(own.Adds(amount))) < 0 {
		return onTop
	}
	return own
}

// carryLine returns the rate at which the policy has carried the usage that an amount corrects. The customer gets back
// what was paid, if what stays carried then costs no more than on its own line.
func (d *Debt) carryLine(amount decimal.Decimal, b balance) (Line, bool) {
	stays := b.carried.Add(amount)
	if !amount.IsNegative() || stays.IsNegative() || !b.cost.IsPositive() || b.byPerson || !b.amends.IsZero() {
		return Line{}, false
	}
	rate, _ := b.cost.QuoRem(b.carried, 12)
	paid := Line{Price: Price{Currency: d.Own.Currency, Tiers: []Tier{{Unit: rate}}}}
	return paid, stays.Mul(rate).LessThanOrEqual(d.Own.worth(d.settled(b).Add(amount)))
}

// carriedIn adds up the decisions by which the policy, or anybody, has carried usage at some time.
func (d *Debt) carriedIn(in Span, byAnybody bool) (sum Decision) {
	for _, made := range d.Decisions {
		if at := cmp.Or(made.Dated, made.At); in.Has(at) && (made.Cost.Valid || byAnybody) {
			sum.Dated = at
			sum.Carried = sum.Carried.Add(made.Carried)
			sum.Free = sum.Free.Add(made.Free).Sub(made.Amends)
			sum.Cost.Decimal = sum.Cost.Decimal.Add(made.Cost.Decimal)
			sum.Floor = decimal.Max(sum.Floor, made.Floor)
			sum.Onto = cmp.Or(made.Onto, sum.Onto)
		}
	}
	return sum
}
