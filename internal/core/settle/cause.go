package settle

// Cause says why usage is on no line. It decides what the policy may do.
type Cause string

// The causes. They are stored.
const (
	Billed  Cause = "billed"  // a finalized line covers it after all
	Current Cause = "current" // an open line does

	Pause        Cause = "pause"
	Trial        Cause = "trial"
	InItem       Cause = "item"
	Unpriced     Cause = "unpriced"
	Unsubscribed Cause = "unsubscribed"

	Late       Cause = "late"
	Dropped    Cause = "dropped" // by a classic change of price
	Expired    Cause = "expired" // too old to be sent, though its line is open
	Unprorated Cause = "unprorated"
	Uninvoiced Cause = "uninvoiced"

	Credit         Cause = "credit" // it was carried to a term that no invoice bills
	Drafted        Cause = "draft"
	Voided         Cause = "void"
	Mixed          Cause = "mixed"
	Interim        Cause = "interim"
	Itemized       Cause = "itemized"
	Unshown        Cause = "unshown"
	Removed        Cause = "removed"
	Unrated        Cause = "unrated"
	Unknown        Cause = "unknown"
	NoPrice        Cause = "no_price"        // Unpriced, though the application says that the tenant pays
	NoSubscription Cause = "no_subscription" // Unsubscribed, likewise
)

// Rule says what may become of the usage of a cause.
type Rule struct {
	Gap    string // a part of the name of its gaps; "" if it has a line
	Owed   bool   // it is a debt
	Priced bool   // the provider shows what it would have cost
	Obstacle

	rank int // of the causes that several subscriptions give, the highest holds
}

const (
	noLine = "no_line"
	waives = ", which is how a seller waives usage"
	byHand = ": if the customer owes it, bill it by hand; then write it off"
	// UnshownPrice is why nobody may carry usage that may have had no price.
	UnshownPrice = "the provider doesn't show that the subscription had a price for this meter at the time of the usage"
)

func unowed(c Cause, rank int, why string) Rule {
	return Rule{Gap: string(c), rank: rank, Obstacle: Obstacle{Why: why}}
}

func owed(gap string, o Obstacle) Rule { return Rule{Gap: gap, Owed: true, rank: 2, Obstacle: o} }

func (r Rule) priced() Rule {
	r.Priced = true
	return r
}

// chosen is the rule for what may be a waiver. The seller can choose to carry it.
func chosen(why string) Rule { return owed(noLine, Bars.Warn(why+waives)).priced() }

var rules = map[Cause]Rule{
	Billed:       {rank: 7},
	Current:      {rank: 6},
	Pause:        unowed(Pause, 5, "it is from a pause, and free on purpose"),
	Trial:        unowed(Trial, 4, "it is from a trial, and free on purpose"),
	InItem:       unowed(InItem, 3, "an invoice item from the change of its price bills it, without showing a quantity"),
	Unpriced:     unowed(Unpriced, 1, "the customer had no price for this meter at that time"),
	Unsubscribed: unowed(Unsubscribed, 0, "the customer had no subscription at that time"),

	Late:       owed(noLine, Obstacle{}).priced(),
	Dropped:    owed(noLine, Obstacle{}).priced(),
	Expired:    owed(string(Expired), Obstacle{}),
	Unprorated: chosen("its price was removed or changed without proration"),
	Uninvoiced: chosen("its subscription ended without invoicing it"),

	Credit:   owed(string(Credit), Bars.Warn("a credit was carried to a line that no invoice bills")),
	Drafted:  owed(string(Drafted), Bars.Refuse("its invoice remains a draft, and may yet be finalized")),
	Voided:   owed(string(Voided), Bars.Warn("its invoice is void, by hand or since an update wasn't paid")).priced(),
	Mixed:    owed(noLine, Bars.Warn("weir can't tell which price each part of it had")),
	Interim:  owed(noLine, Doubts.Warn("a threshold invoice has billed a part of its period")),
	Itemized: owed(noLine, Doubts.Refuse("an invoice item without a quantity may have billed it"+byHand)),
	Unshown:  owed(noLine, Bars.Refuse("it came as its price ended, and the invoice doesn't show whether it has it")),
	Removed:  owed(noLine, Bars.Refuse("the subscription no longer had a price for this meter: write it off")),
	Unrated:  owed(noLine, Bars.Refuse(UnshownPrice+byHand)),
	Unknown: owed(noLine, Bars.Refuse(UnshownPrice+
		" (a relay must read Stripe's events within 30 days, with the permission event_read)"+byHand)),
	NoPrice:        owed(string(NoPrice), Doubts.Refuse("the subscription had no price for it")),
	NoSubscription: owed(string(NoSubscription), Doubts.Refuse("the customer had no subscription")),
}

// Rule returns the cause's.
func (c Cause) Rule() Rule { return rules[c] }

// and returns the cause of a debt that has usage of two terms.
func (c Cause) and(other Cause) Cause {
	for _, part := range []Cause{c, other} {
		if part.Rule().Refuses {
			return part
		}
	}
	return Mixed
}
