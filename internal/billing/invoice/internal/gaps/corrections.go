package gaps

import (
	"cmp"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// A correction without a subscription or a price usually takes back usage that had none either, and so is as free. But if
// all such usage of an account adds up to less than 0, the customer has paid for the original, and no answer covers that.

// unmatched is an account's usage without a subscription or a price.
type unmatched struct {
	unpriced    decimal.Decimal // its sum
	corrections []*unlinedUsage // wait for that
}

// mayBeUnmatched reports whether usage is a correction that has arrived, and is neither too recent to tell nor too old.
func (s *survey) mayBeUnmatched(a *surveyed, u *unlinedUsage) bool {
	if a.Level || u.SubjectKind == ledger.Carry || !u.Arrived() || !s.usage(u.Entry).Amount.IsNegative() {
		return false
	}
	if a.wasNamed(u.At, settle.Unmatched) {
		return true
	}
	debt, _ := u.Cause.IfPaying()
	age := s.now.Sub(u.At)
	return age > SignUpTakes && age < store.Recent && a.everPriced() && !a.wasDecided(u.At, debt)
}

// addCorrections adds those corrections, once all other usage is read. The largest ones are matched first.
func (s *survey) addCorrections() {
	for of, a := range s.accounts {
		slices.SortFunc(a.corrections, func(u, v *unlinedUsage) int { return cmp.Or(u.Value.Cmp(v.Value), cmp.Compare(u.Rank(), v.Rank())) })
		left := a.matchable(s.refunded(of))
		for _, u := range a.corrections {
			if rest := left.Add(u.Value); !rest.IsNegative() {
				left = rest
				s.addFreeOrQuestioned(u)
				continue
			}
			u.Place = settle.Place{Cause: settle.Unmatched}
			s.add(u)
		}
	}
}

// matchable returns how much of the corrections has an original without a price. Later usage doesn't cover what somebody
// has refunded.
func (a *surveyed) matchable(refunded decimal.Decimal) decimal.Decimal {
	var corrected decimal.Decimal
	for _, u := range a.corrections {
		corrected = corrected.Sub(u.Value)
	}
	return decimal.Min(a.unpriced.Add(corrected), corrected.Sub(refunded))
}

// refunded returns how much of an account's corrections somebody has settled.
func (s *survey) refunded(of verdict.Account) (total decimal.Decimal) {
	for _, r := range s.stored[of.Customer] {
		if r.Invoice == "" && r.Meter == of.Meter && r.Decided && r.Gap().Cause == settle.Unmatched {
			total = total.Sub(r.Expected.Decimal)
		}
	}
	return total
}

// everPriced reports whether an invoice may have billed any of the account's usage.
func (a *surveyed) everPriced() bool {
	return len(a.Lines) > 0 || slices.ContainsFunc(a.Subscriptions, func(s settle.Subscription) bool { return len(s.Periods) > 0 })
}
