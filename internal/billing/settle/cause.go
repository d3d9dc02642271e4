package settle

import "time"

// Cause says why usage is on no line. History.Place finds it, and its Rule says what the policy may do.
type Cause string

// The causes. They are stored. The table of rules explains each.
const (
	Billed  Cause = "billed"
	Current Cause = "current"

	Pause        Cause = "pause"
	Trial        Cause = "trial"
	InItem       Cause = "item"
	Unpriced     Cause = "unpriced"
	Unsubscribed Cause = "unsubscribed"

	Late       Cause = "late"
	Dropped    Cause = "dropped"
	Expired    Cause = "expired"
	Unprorated Cause = "unprorated"
	Uninvoiced Cause = "uninvoiced"

	Credit         Cause = "credit"
	Drafted        Cause = "draft"
	Voided         Cause = "void"
	VoidedCarry    Cause = "voided_carry"
	Mixed          Cause = "mixed"
	Interim        Cause = "interim"
	Itemized       Cause = "itemized"
	Unshown        Cause = "unshown"
	Removed        Cause = "removed"
	Unrated        Cause = "unrated"
	OtherFormula   Cause = "other_formula"
	Unknown        Cause = "unknown"
	NoPrice        Cause = "no_price"
	NoSubscription Cause = "no_subscription"
	Unmatched      Cause = "unmatched"
)

// Rule says what may become of the usage of a cause.
type Rule struct {
	Gap    string // begins the names of its gaps; "" if the usage has a line
	Owed   bool   // the usage is a debt
	Priced bool   // the provider shows what it would have cost, so a part of it may turn out to be free
	// Choice is the cause whose setting in usage.unbilled covers this one. There is none where weir can't tell the cause.
	Choice Cause
	// OnInvoice means that an invoice has had the usage, so none of it came too late.
	OnInvoice bool

	// These are as in an Obstacle. A debt whose rule has no Effect is carried, within the bound.
	Effect  Effect
	Refuses bool
	Why     string
}

const (
	noLine       = "no_line"
	waives       = ", which may have been meant to waive the usage"
	byHand       = ". If the customer owes the usage, bill it by hand. Then write it off"
	unshownPrice = "the provider doesn't show that the subscription had a price for this meter at the time of the usage"
)

// rules has each cause, and docs/billing/invoices.md the usual ones. In the examples, periods are calendar months.
var rules = map[Cause]Rule{
	// Late usage or a correction. March's invoice has billed 300, and 700 more for March arrive on April 3. They are
	// carried to April's line, and so is a correction of -100.
	//
	// An anchor reset, or a cancellation with an invoice, ends the period early. What misses that invoice is late too.
	Late: {Gap: noLine, Owed: true, Priced: true, Choice: Late},
	// A yearly line is still open, but 500 units are too old for the provider. They go to that line with today's time.
	Expired: {Gap: "expired", Owed: true, Choice: Late},

	// A flexible price change with proration. 900 are used before the change and 50 after it. Each price bills its
	// part, so there is no debt. If the first part is an invoice item without a quantity, weir can't compare it.
	Billed:  {}, // a finalized line covers the usage
	Current: {}, // an open line does
	InItem:  {Gap: "item", Why: "the usage was billed when its price changed, by an invoice item that shows no quantity"},
	Itemized: {
		Gap: noLine, Owed: true, Effect: NeedsPerson, Refuses: true,
		Why: "an invoice item that shows no quantity may have billed the usage" + byHand,
	},
	Unshown: {
		Gap: noLine, Owed: true, Effect: NoCarry, Refuses: true, Choice: Late,
		Why: "the usage arrived just as its price ended, and the invoice doesn't show whether it was billed",
	},

	// A classic price change. Stripe bills only the 50 after the change. The 900 before it are carried an hour later.
	// Of a peak of 10 before the change and 7 after it, 3 are carried on the period's last day.
	Dropped: {Gap: noLine, Owed: true, Priced: true, Choice: Dropped},
	Interim: {
		Gap: noLine, Owed: true, Effect: NeedsPerson,
		Why: "a threshold invoice has already billed some of this period's usage",
	},

	// The old price was for each of 9 events, and its meter was replaced by one that adds up their 900.
	OtherFormula: {
		Gap: noLine, Owed: true, Effect: NeedsPerson, Refuses: true,
		Why: "the usage's price was on an earlier meter with another formula, and this amount is in the units of " +
			"the new meter" + byHand,
	},

	// A flexible change without proration, or a removed price. Stripe drops the 900, and the seller may have meant
	// that. Policy.Choices says what happens. The choice Carry lifts the obstacle.
	Unprorated: {
		Gap: noLine, Owed: true, Priced: true, Effect: NoCarry, Choice: Unprorated,
		Why: "the price was removed or changed without proration" + waives,
	},
	// This is the usage after the removal. See Place.Under for when it is Unpriced instead.
	Removed: {
		Gap: noLine, Owed: true, Effect: NoCarry, Refuses: true,
		Why: "the subscription no longer had a price for this meter: write it off",
	},

	// A cancellation without an invoice. Stripe drops the last period's 900. Policy.Choices says what happens.
	Uninvoiced: {
		Gap: noLine, Owed: true, Priced: true, Effect: NoCarry, Choice: Uninvoiced,
		Why: "the subscription ended without a last invoice" + waives,
	},
	// A credit of 500 was carried to such a period. It isn't waived with the usage: see Survey.separateCredits.
	Credit: {
		Gap: "credit", Owed: true, Effect: NoCarry,
		Why: "a credit was carried to a billing period that no invoice bills",
	},

	// A trial or a pause owes nothing. A price of 0 and included units are no causes: Bound finds that they are free.
	// A paid period between two trials is like any other.
	Trial: {Gap: "trial", Why: "the usage is from a trial, and free on purpose"},
	Pause: {Gap: "pause", Why: "the usage is from a pause of the subscription, and free on purpose"},

	// A void invoice, or a draft that has stalled. The policy never carries the 900 that it had.
	// It asks a person, unless the seller has chosen to waive such usage.
	Voided: {
		Gap: "void", Owed: true, Priced: true, Effect: NoCarry, Choice: Voided, OnInvoice: true,
		Why: "the invoice was voided, either by hand or because a change of the subscription wasn't paid",
	},
	Drafted: {
		Gap: "draft", Owed: true, Effect: NoCarry, Refuses: true, Choice: Drafted, OnInvoice: true,
		Why: "the invoice remains a draft, and may yet be finalized",
	},

	// An invoice that paused collection voids or marks uncollectible. Its own 900 are given away,
	// and count as Billed. 300 that were carried to it are a debt again. A carried -300 become a Credit.
	// If it is kept as a draft, the 900 count as Pause, and the 300 as Drafted.
	VoidedCarry: {
		Gap: "void", Owed: true, Effect: NoCarry, Choice: Voided, OnInvoice: true,
		Why: "the usage was carried to an invoice that was at once voided or marked uncollectible, " +
			"as happens while payment collection is paused",
	},

	// No line, and no event that says why. The usage may have had no price, so nobody can carry it.
	// A pause or an anchor reset that leaves a pending invoice item looks the same. weir then waits: see Findings.Item.
	Unknown: {
		Gap: noLine, Owed: true, Effect: NoCarry, Refuses: true,
		Why: unshownPrice + " (to know that, a relay must read Stripe's events within 30 days, " +
			"with the permission event_read)" + byHand,
	},
	// The same at a provider that has no events.
	Unrated: {
		Gap: noLine, Owed: true, Effect: NoCarry, Refuses: true,
		Why: unshownPrice + byHand,
	},
	// One gap has the usage of several terms.
	Mixed: {
		Gap: noLine, Owed: true, Effect: NoCarry,
		Why: "the usage spans several prices, and weir can't tell how much was used at each",
	},

	// Without a price or a subscription nothing is owed, unless the application says that the tenant pays: see
	// Cause.IfPaying.
	Unpriced:     {Gap: "unpriced", Why: "the customer had no price for this meter at that time"},
	Unsubscribed: {Gap: "unsubscribed", Why: "the customer had no subscription at that time"},
	NoPrice: {
		Gap: "no_price", Owed: true, Effect: NeedsPerson, Refuses: true,
		Why: "the subscription had no price for it",
	},
	NoSubscription: {
		Gap: "no_subscription", Owed: true, Effect: NeedsPerson, Refuses: true,
		Why: "the customer had no subscription",
	},
	// A correction of -100 has no price, and more is taken back than was used without one. So its original was billed at
	// another time: before a cancellation, or with the time that a replacement has given it.
	Unmatched: {
		Gap: "unmatched", Owed: true, Effect: NeedsPerson, Refuses: true,
		Why: "the customer had no price for this meter at the correction's timestamp: if the corrected usage was billed, " +
			"refund it by hand",
	},
}

// Rule returns the cause's rule.
func (c Cause) Rule() Rule { return rules[c] }

// obstacle returns what the cause says against a carry, or none.
func (c Cause) obstacle() Obstacle {
	rule := c.Rule()
	if rule.Why == "" {
		return Obstacle{}
	}
	return Obstacle{Name: string(c), Effect: rule.Effect, Refuses: rule.Refuses, Why: rule.Why}
}

// rank orders the causes that a customer's subscriptions give for the same usage. The highest holds: usage that one
// subscription bills or gives away isn't owed to another.
func (c Cause) rank() int {
	switch c {
	case Billed:
		return 7
	case Current:
		return 6
	case Pause:
		return 5
	case Trial:
		return 4
	case InItem:
		return 3
	case Unpriced:
		return 1
	case Unsubscribed:
		return 0
	default: // a debt
		return 2
	}
}

// and returns the cause of a debt that has usage of two terms.
func (c Cause) and(other Cause) Cause {
	for _, part := range []Cause{c, other} {
		if part.Rule().Refuses {
			return part
		}
	}
	return Mixed
}

// IfPaying returns the cause that usage gets if the application says that its tenant pays, and how old the usage must
// be for that. Around a sign-up or a cancellation, the application and the provider may disagree for so long.
func (c Cause) IfPaying() (becomes Cause, after time.Duration) {
	switch c {
	case Unpriced:
		return NoPrice, EventLag
	case Unsubscribed:
		return NoSubscription, day
	default:
		return c, 0
	}
}

// Setup is what an installation has said about some usage.
type Setup struct {
	HasPolicy   bool // the meter has a limit for write-offs
	SaysWhoPays bool // the application says whether the tenant pays
}

// Under adjusts a place to an installation. Without a standing policy each debt calls a person, so after a change
// of price weir then waits for the period's invoice.
func (p Place) Under(setup Setup, now time.Time) Place {
	if p.Cause == Removed && (setup.HasPolicy || setup.SaysWhoPays) {
		p.Cause = Unpriced
		return p
	}
	replacedInOpenPeriod := p.Next != "" && p.Closes.After(now)
	if !setup.HasPolicy && replacedInOpenPeriod {
		p.Due = true
	}
	return p
}
