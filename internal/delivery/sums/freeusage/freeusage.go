// Package freeusage has the seller's answers to one question: is usage that no invoice will bill meant to be free?
//
// An answer covers a kind of customers: all without a subscription, or all on a plan that has no price for the meter.
// Usage of any other kind is named until a person has answered, or has written it off.
package freeusage

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The answers that name no plan.
const (
	NoSubscription = "no_subscription"
	NoPrice        = "no_price" // on any plan
)

// Answers are the entries of usage.unbilled.free. Each is NoSubscription, NoPrice, or the id of a product or a price.
// It covers all meters, unless it ends in a slash and a meter's event name.
type Answers []string

// Kind is why no invoice bills a customer's usage. The zero value stands for a plan that weir doesn't know.
type Kind struct {
	Unsubscribed bool `json:"unsubscribed,omitempty"`
	// Plan has the ids of the subscriptions' products and prices. The first one names the plan.
	Plan []string `json:"plan,omitempty"`
	// Metered means that the plan bills some other meter.
	Metered bool `json:"metered,omitempty"`
	// Replaced means that the subscription has got the price since, and no longer shows the plan that lacked it.
	Replaced bool `json:"replaced,omitempty"`
}

// Answer returns the entry that makes a meter free for the kind. A plan that bills usage is asked about for each meter,
// so that a price that somebody forgets later doesn't pass for free.
func (k Kind) Answer(meter string) string {
	switch {
	case k.Unsubscribed:
		return NoSubscription
	case len(k.Plan) == 0:
		return NoPrice + "/" + meter
	case k.Metered:
		return k.Plan[0] + "/" + meter
	}
	return k.Plan[0]
}

// Cover reports whether the answers make a meter free for a kind. With the meter "", it reports whether they do so for
// all meters. A plan that was replaced passes for any free one: that is what an upgrade from a free plan looks like.
func (all Answers) Cover(k Kind, meter string) bool {
	return slices.ContainsFunc(all, func(answer string) bool {
		name, only := Split(answer)
		switch {
		case only != "" && only != meter:
			return false
		case k.Unsubscribed || name == NoSubscription:
			return k.Unsubscribed && name == NoSubscription
		}
		return name == NoPrice || k.Replaced || slices.Contains(k.Plan, name)
	})
}

// Split returns the two parts of an answer. The meter is "" if it covers all.
func Split(answer string) (name, meter string) {
	name, meter, _ = strings.Cut(answer, "/")
	return name, meter
}

var (
	wellFormed = regexp.MustCompile(`^[^\s/]+(/\S+)?$`)
	// A seller may choose the id of a product, so only the ids of other things are certainly wrong.
	noPlan = regexp.MustCompile(`^((cus|sub|si|acct|mtr)_|no[_-]|(true|false|yes|no|all)$)`)
)

// Validate returns an error for the first entry that can't be an answer.
func (all Answers) Validate() error {
	for _, answer := range all {
		name, _ := Split(answer)
		known := name == NoSubscription || name == NoPrice
		if !wellFormed.MatchString(answer) || !known && noPlan.MatchString(name) {
			return fmt.Errorf("%q: need %s, %s, or the id of a product or a price, and for a single meter its event "+
				"name after a slash, as in prod_Q1/tokens", answer, NoSubscription, NoPrice)
		}
	}
	return nil
}
