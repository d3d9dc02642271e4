package settle

import (
	"strings"
	"time"

	"github.com/shopspring/decimal"
)

// Account is one customer's meter: all that Decide looks at.
type Account struct {
	Debts        []Debt    // oldest first, with the settled ones of their periods
	Open         *Opening  // the line that would bill a carry; nil until a debt was read anew
	EventsRead   time.Time // until when the provider's events are read
	CountsEvents bool      // the meter counts events, so none can be taken back
	// Unbalanced means that an invoice bills more than weir has sent. The policy then only gives back.
	Unbalanced bool
}

// Policy is what may be decided without a person.
type Policy struct {
	Carry bool // the setting carry_forward
	// Limit is the setting write_off_up_to: the most units that are written off for a billing period. Without one,
	// only Debt.Late is settled. It doesn't limit what is carried or free: with a limit
	// of 250, 400 late units are all carried if they fit the open line. It only covers a remainder: see remainder.go.
	Limit   decimal.NullDecimal
	Choices map[Cause]Choice // by Rule.Choice
}

// State is what becomes of the undecided part of a debt.
type State int

// The states.
const (
	Settled State = iota // nothing is undecided
	Unread               // the caller must read the debt and its prices anew, and decide again
	Delayed              // the next round tries again: see SkipsRound
	Waiting              // the policy will settle it, and nobody is called
	Asking               // a person must settle it
)

// Verdict says what becomes of a debt, once its decision is recorded.
type Verdict struct {
	State    State
	Obstacle Obstacle  // why the rest isn't carried
	LastDay  time.Time // when the policy stops waiting for a cheaper tier
	Until    time.Time // when it wants to decide again; zero for about a day from now
	// OwnCost is what the newly carried usage would have cost, and NewCost the most that it costs now.
	OwnCost, NewCost decimal.Decimal
	Reversed         string // why an earlier decision is taken back, or ""
	// OnlyAboveLimit means that a person is asked, and that a higher limit would have the rest written off.
	OnlyAboveLimit bool
	// NoRemainder means that a person is asked, and that only the choice Waive would have the rest written off.
	NoRemainder bool
	// WasHeld means that a person is asked, and that no setting would have the rest written off.
	WasHeld bool
	// Owes is what held usage would have cost, if a person is asked about it and its price is known.
	Owes Money
	// Covered is the part of the free usage that a carry at a higher price pays for: see held.go.
	Covered decimal.Decimal
	// Elsewhere is the part of the write-off that another line bills.
	Elsewhere decimal.Decimal
	// With has the indexes of the later debts that the items of this carry settle too. Record them all at once.
	With []int
}

// These end the Why of a verdict that is OnlyAboveLimit, NoRemainder or WasHeld. Stored policy notes are searched for the
// first two, so their words must stay.
const (
	AboveLimit         = "the meter's write_off_up_to is too low for relays to write it off"
	MoreThanARemainder = "it is more than the late remainder of a bill, so relays don't write it off unasked"
	HeldByWeir         = "the usage is late because weir held it back, so relays never write it off"
)

// Why tells users why the rest isn't carried, or is "".
func (v Verdict) Why() string {
	var parts []string
	if why := v.Obstacle.shown(); why != "" {
		parts = append(parts, why)
	}
	if v.Owes.Currency != "" {
		parts = append(parts, "the customer owes "+v.Owes.String()+" for it, before tax")
	}
	if v.OnlyAboveLimit {
		parts = append(parts, AboveLimit)
	}
	if v.NoRemainder {
		parts = append(parts, MoreThanARemainder)
	}
	if v.WasHeld {
		parts = append(parts, HeldByWeir)
	}
	return strings.Join(parts, "; ")
}

// StoppedBy returns the verdict that holds instead if the decision's items can't be made: see Unsendable.
func (v Verdict) StoppedBy(o Obstacle) Verdict {
	return Verdict{State: o.Effect.state(), Obstacle: o, LastDay: v.LastDay}
}

// state returns the state of a debt that the effect halts.
func (e Effect) state() State {
	switch e {
	case AwaitsProvider:
		return Waiting
	case SkipsRound:
		return Delayed
	default:
		return Asking
	}
}
