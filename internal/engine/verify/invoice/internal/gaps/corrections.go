package gaps

import (
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/store"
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
	return age > SignUpTakes && age < store.Recent && !a.wasDecided(u.At, debt)
}

// addCorrections adds those corrections, once all other usage is read.
func (s *survey) addCorrections() {
	for _, a := range s.accounts {
		for _, u := range a.corrections {
			if a.unpriced.IsNegative() || a.wasDecided(u.At, settle.Unmatched) {
				u.Place = settle.Place{Cause: settle.Unmatched}
				s.add(u)
			} else {
				s.addFreeOrQuestioned(u)
			}
		}
	}
}
