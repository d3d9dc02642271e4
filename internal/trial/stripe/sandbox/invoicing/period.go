package invoicing

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// renew ends a period at its planned end.
func (b *Books) renew(s *Subscription) {
	last := s.CancelAt.Equal(b.now)
	unpaid := s.Status == Trialing && s.PaymentMethod == "" && !s.SendInvoice
	switch {
	case unpaid && !last && s.WithoutPayment == "pause":
		s.Status = Paused
		b.tellSubscription("paused", s)
		return
	case unpaid && s.WithoutPayment == "cancel":
		b.end(s)
		return
	}
	in := b.invoice(s, reasonCycle, b.usage(s, !last || b.LastInvoiceHasGrace))
	if last {
		b.end(s)
	} else {
		previous := *s
		if s.Status == Trialing {
			s.Status = Active
		}
		in.charges = append(in.charges, b.begin(s)...)
		b.tellSubscription("updated", s)
		if b.FullReplies {
			previous.Items = slices.Clone(s.Items)
			b.events[len(b.events)-1].Previous = &previous
		}
	}
	in.Created = b.now.Add(b.DraftDelay.Truncate(time.Second))
	b.schedule(&step{at: in.Created, kind: drafting, do: func() { b.draft(in) }})
}

func (b *Books) end(s *Subscription) {
	s.Status, s.Ended = Canceled, b.now
	if s.CanceledAt.IsZero() {
		s.CanceledAt = b.now
	}
	b.tellSubscription("deleted", s)
}

// begin starts a period now, and returns what is paid in advance for it.
func (b *Books) begin(s *Subscription) (charges []charge) {
	s.Start, s.changed, s.checked = b.now, false, b.now
	s.plan()
	for i := range s.Items {
		it := &s.Items[i]
		it.since, it.changed, it.billed = b.now, false, decimal.Zero
		if start, end := s.Period(*it); it.Price.Meter == "" && start.Equal(b.now) {
			charges = append(charges, charge{
				item: it.ID, price: it.Price, start: start, end: end,
				quantity: decimal.NewFromInt(it.Quantity), free: s.Status == Trialing,
			})
		}
	}
	return charges
}

// Period returns the current period of one of the subscription's items.
func (s *Subscription) Period(it Item) (start, end time.Time) {
	interval := it.Price.Interval
	if interval == shortest(s.Items) || s.Start.Before(s.Anchor) || !s.Flexible {
		return s.Start, s.End
	}
	n := 1
	for !interval.add(s.Anchor, n).After(s.Start) {
		n++
	}
	return interval.add(s.Anchor, n-1), interval.add(s.Anchor, n)
}

// plan sets the end of the current period.
func (s *Subscription) plan() {
	s.End = shortest(s.Items).after(s.Anchor, s.Start)
	if s.CancelAtPeriodEnd {
		s.CancelAt = s.End
	}
	if !s.CancelAt.IsZero() && s.CancelAt.Before(s.End) {
		s.End = s.CancelAt
	}
}

// usage returns the charges for the metered items until now. grace lets them take usage while the invoice is a draft.
func (b *Books) usage(s *Subscription, grace bool) (charges []charge) {
	for _, it := range s.Items {
		if it.Price.Meter == "" || !it.since.Before(b.now) {
			continue
		}
		c := b.metered(s, it)
		c.recounts = c.counts && grace && !it.changed && (!s.changed || b.FreezeOnlyChanged)
		charges = append(charges, c)
	}
	return charges
}

func (b *Books) metered(s *Subscription, it Item) charge {
	c := charge{item: it.ID, price: it.Price, start: it.since, end: b.now, billed: it.billed, free: s.Status == Trialing}
	c.counts = !(c.free && b.EmptyTrialLines) && (!b.OldestItemBills || b.oldest(s, it))
	if b.WholePeriodLines {
		c.shownStart = s.Start
	}
	return c
}

// oldest reports whether no earlier item of the customer is on the item's meter.
func (b *Books) oldest(of *Subscription, it Item) bool {
	for _, s := range b.Subscriptions {
		if s.Customer != of.Customer || !s.Ended.IsZero() || s.Status == Incomplete {
			continue
		}
		if i := slices.IndexFunc(s.Items, func(other Item) bool { return other.Price.Meter == it.Price.Meter }); i >= 0 {
			return s.Items[i].ID == it.ID
		}
	}
	return true
}

// prorate adds an invoice item for the rest of a licensed item's period: a debit for the sign 1, a credit for -1.
func (b *Books) prorate(s *Subscription, it Item, sign int64) {
	if it.Price.Meter != "" || !s.running() {
		return
	}
	quantity := decimal.NewFromInt(it.Quantity)
	start, end := s.Period(it)
	rest := decimal.NewFromInt(sign * (end.Unix() - b.now.Unix())).Div(decimal.NewFromInt(end.Unix() - start.Unix()))
	s.pending = append(s.pending, charge{
		item: it.ID, invoiceItem: newID("ii"), price: it.Price, start: b.now, end: end, quantity: quantity,
		prorated: decimal.NewNullDecimal(it.Price.cost(quantity).Mul(rest)),
	})
}

// checkThresholds invoices all usage so far if an item has reached its threshold.
func (b *Books) checkThresholds(s *Subscription) {
	s.checked = b.now
	reached := slices.ContainsFunc(s.Items, func(it Item) bool {
		return it.Threshold > 0 && b.count(s.Customer, b.metered(s, it)).Sub(it.billed).GreaterThanOrEqual(decimal.NewFromInt(it.Threshold))
	})
	if !reached {
		return
	}
	if s.ThresholdResets {
		b.issue(b.reset(s, reasonThreshold, true))
		b.tellSubscription("updated", s)
		return
	}
	b.issue(b.invoice(s, reasonThreshold, b.usage(s, false)))
	for i, it := range s.Items {
		if it.Price.Meter != "" {
			s.Items[i].billed = b.count(s.Customer, b.metered(s, it))
		}
	}
}

// reset ends the period now, begins the next one, and returns the invoice to issue.
func (b *Books) reset(s *Subscription, reason string, prorate bool) *Invoice {
	for _, it := range s.Items {
		if prorate {
			b.prorate(s, it, -1)
		}
	}
	in := b.invoiceEarly(s, reason)
	if s.Status == Trialing {
		s.TrialEnd = b.now
		s.Status = Active
	}
	s.Anchor = b.now
	in.charges = append(in.charges, b.begin(s)...)
	return in
}

// beginTrial ends the period now, begins a trial, and returns the invoice to issue.
func (b *Books) beginTrial(s *Subscription, end time.Time) *Invoice {
	in := b.invoice(s, reasonUpdate, b.usage(s, false))
	if s.Flexible || s.TrialStart.IsZero() {
		s.TrialStart = b.now
	}
	s.Status = Trialing
	s.TrialEnd = end
	s.Anchor = end
	in.charges = append(in.charges, b.begin(s)...)
	return in
}

// invoiceEarly returns the invoice for a period that ends before its time.
func (b *Books) invoiceEarly(s *Subscription, reason string) *Invoice {
	usage := b.usage(s, false)
	if !b.UsageLeftPending || reason != reasonUpdate {
		return b.invoice(s, reason, usage)
	}
	in := b.invoice(s, reason, nil)
	for _, c := range usage {
		b.leavePending(s, c)
	}
	return in
}

// leavePending counts a metered charge now, and makes it an invoice item for the next invoice.
func (b *Books) leavePending(s *Subscription, c charge) {
	c.quantity = b.count(s.Customer, c)
	c.counts = false
	c.removed = c.item
	c.item = ""
	c.invoiceItem = newID("ii")
	s.pending = append(s.pending, c)
}
