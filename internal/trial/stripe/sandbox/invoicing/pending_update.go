package invoicing

import (
	"slices"

	"github.com/shopspring/decimal"
)

// postpone undoes a change whose invoice is declined, and leaves the invoice open. No other invoice bills its usage.
func (b *Books) postpone(s *Subscription, before Subscription, in *Invoice) {
	update := &PendingUpdate{Expires: b.now.Add(firstPaymentWithin), After: *s, invoice: in}
	if before.End.Before(update.Expires) {
		update.Expires = before.End
	}
	*s = before
	s.pending = nil
	s.PendingUpdate = update
	s.Items = slices.Clone(s.Items)
	for i, it := range s.Items {
		if slices.ContainsFunc(in.charges, func(c charge) bool { return c.price == it.Price }) {
			s.Items[i].since = b.now
			s.Items[i].billed = decimal.Zero
		}
	}
	b.draft(in)
	b.Move(in, Open)
	b.tellSubscription("updated", s)
	b.schedule(&step{at: update.Expires, kind: finalizing, do: func() {
		if s.PendingUpdate == update {
			b.Move(in, Void)
			b.tellSubscription("pending_update_expired", s)
		}
	}})
}

// endPendingUpdate applies the update of an invoice that has been paid, and discards that of a void one.
func (b *Books) endPendingUpdate(in *Invoice) {
	s := b.byID[in.Subscription]
	if s.PendingUpdate == nil || s.PendingUpdate.invoice != in {
		return
	}
	previous := *s
	after := s.PendingUpdate.After
	s.PendingUpdate = nil
	if in.Status != Paid || !s.Ended.IsZero() {
		b.tellSubscription("updated", s)
		return
	}
	s.Items = slices.Clone(after.Items)
	s.Status = after.Status
	s.Discounts = after.Discounts
	s.Metadata = after.Metadata
	s.TrialEnd = after.TrialEnd
	s.Anchor = after.Anchor
	s.Start = after.Start
	s.changed = after.changed
	s.plan()
	b.tellSubscription("updated", s)
	b.events[len(b.events)-1].Previous = &previous
	b.tellSubscription("pending_update_applied", s)
}
