package invoicing

import (
	"slices"
	"time"
)

// Declined is the payment method whose charges fail, as in Stripe's test mode.
const Declined = "pm_card_chargeCustomerFail"

const (
	firstPaymentWithin = 23 * time.Hour      // or an incomplete subscription expires
	retriesFor         = 21 * 24 * time.Hour // until one that is past due becomes unpaid; a setting at Stripe
)

// running reports whether the subscription is in a period whose usage is invoiced.
func (s *Subscription) running() bool {
	return s.Status == Active || s.Status == PastDue || s.Status == Unpaid
}

func (s *Subscription) keepsDrafts() bool {
	return s.Pause.Behavior == "keep_as_draft" || s.Status == Unpaid
}

func (b *Books) setStatus(s *Subscription, status string) {
	s.Status = status
	b.tellSubscription("updated", s)
}

// notePayment makes a subscription active again once none of its invoices is open.
func (b *Books) notePayment(s *Subscription) {
	owing := s.Status == Incomplete || s.Status == PastDue || s.Status == Unpaid
	if owing && !slices.ContainsFunc(s.invoices, func(in *Invoice) bool { return in.Status == Open }) {
		b.setStatus(s, Active)
	}
}

// expire ends a subscription whose first invoice was never paid. It has billed nothing.
func (b *Books) expire(s *Subscription) {
	s.Ended = b.now
	b.setStatus(s, IncompleteExpired)
	for _, in := range s.invoices {
		b.Move(in, Void)
	}
}
