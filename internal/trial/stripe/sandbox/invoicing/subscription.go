package invoicing

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Subscribe creates a subscription. s has its customer, its modes, and perhaps TrialEnd or Anchor.
func (b *Books) Subscribe(s *Subscription, c Change) *metering.Problem {
	if missing := b.checkCustomer(s.Customer, "customer"); missing != nil {
		return missing
	}
	items, p := b.itemsAfter(s, c.Items)
	if p == nil {
		p = b.checkTimes(c, items)
	}
	trial, anchored := !s.TrialEnd.IsZero(), !s.Anchor.IsZero()
	switch {
	case p != nil:
		return p
	case trial && !s.TrialEnd.After(b.now):
		return refuse("trial_end", "trial_end must be in the future.")
	case anchored && (trial || licensed(items)):
		return Unsupported("billing_cycle_anchor", "a later anchor together with a trial or a licensed price")
	case anchored && (s.Anchor.Before(b.now) || s.Anchor.After(items[0].Price.Interval.add(b.now, 1))):
		return refuse("billing_cycle_anchor", "billing_cycle_anchor must be within one interval from now.")
	}
	b.add(s)
	s.Status = Active
	s.Created = b.now
	s.Items = items
	if trial {
		s.Status, s.Anchor = Trialing, s.TrialEnd
		s.TrialStart = b.now
	} else if !anchored {
		s.Anchor = b.now
	}
	b.settings(s, c)
	charges := b.begin(s)
	for _, it := range items {
		if it.Price.Meter != "" && !s.Flexible { // a line without usage, for the period ahead
			charges = append(charges, charge{item: it.ID, price: it.Price, start: s.Start, end: s.End, free: true})
		}
	}
	if len(charges) == 0 {
		b.tellSubscription("created", s)
		return nil
	}
	in := b.invoice(s, reasonCreate, charges)
	if !trial && b.declines(s, in) {
		s.Status = Incomplete
	}
	b.tellSubscription("created", s)
	b.issue(in)
	return nil
}

// Update changes a subscription.
func (b *Books) Update(s *Subscription, c Change) *metering.Problem {
	items, p := b.itemsAfter(s, c.Items)
	if p == nil {
		p = b.checkTimes(c, items)
	}
	if p != nil {
		return p
	}
	otherInterval := shortest(items) != shortest(s.Items)
	switch {
	case !s.Ended.IsZero():
		return refuse("", "The subscription %s is canceled, and can't be changed.", s.ID)
	case s.Status == Incomplete && (c.Items != nil || c.ResetAnchor || c.CancelAt != nil):
		return refuse("", "The subscription %s is incomplete: pay its first invoice before this change.", s.ID)
	case s.Status == Paused && (c.Items != nil || c.ResetAnchor || c.CancelAt != nil || c.CancelAtPeriodEnd != nil):
		return Unsupported("", "this change of a paused subscription: resume it first")
	case s.Status == Trialing && c.ResetAnchor && !c.EndTrial:
		return refuse("billing_cycle_anchor", "The anchor can't be reset during a trial: set trial_end to now.")
	case !c.TrialEnd.IsZero() && !c.TrialEnd.After(b.now):
		return refuse("trial_end", "trial_end must be in the future.")
	case !c.TrialEnd.IsZero() && (s.Status != Active || c.IfPaid || licensed(items)):
		return Unsupported("trial_end", "a new trial with a licensed price, a pending update, or a status other than active")
	case otherInterval && s.Flexible:
		return Unsupported("items", "a change of the interval in flexible billing mode")
	}
	reset := c.ResetAnchor || s.Status == Trialing && c.EndTrial ||
		s.running() && !s.Flexible && (otherInterval || free(s.Items) && !free(items))
	if s.PendingUpdate != nil && (reset || c.Items != nil) {
		b.Move(s.PendingUpdate.invoice, Void)
	}
	previous := *s
	if c.IfPaid {
		s.pending = nil
		defer func() { s.pending = slices.Concat(previous.pending, s.pending) }()
	}
	b.replaceItems(s, items, c.Proration != "none")
	b.settings(s, c)
	var in *Invoice
	switch {
	case !c.TrialEnd.IsZero():
		in = b.beginTrial(s, c.TrialEnd)
	case reset:
		in = b.reset(s, reasonUpdate, c.Proration != "none")
	case c.Proration == "always_invoice" && len(s.pending) > 0:
		in = b.invoice(s, reasonUpdate, nil)
	}
	if in != nil {
		b.countCharges(in)
		if c.IfPaid && b.declines(s, in) {
			b.postpone(s, previous, in)
			return nil
		}
		b.issue(in)
	}
	s.plan()
	b.tellSubscription("updated", s)
	if len(c.Items) > 0 {
		b.events[len(b.events)-1].Previous = &previous
	}
	return nil
}

// replaceItems bills what the old items leave behind. In classic mode their usage is never billed.
func (b *Books) replaceItems(s *Subscription, items []Item, prorate bool) {
	kept := func(in []Item, it Item) bool {
		return slices.ContainsFunc(in, func(o Item) bool { return o.ID == it.ID && o.Price == it.Price && o.Quantity == it.Quantity })
	}
	for _, old := range s.Items {
		if kept(items, old) {
			continue
		}
		if prorate {
			b.prorate(s, old, -1)
		}
		if old.Price.Meter == "" {
			continue
		}
		s.changed = s.changed || slices.ContainsFunc(items, func(it Item) bool { return it.ID == old.ID })
		if prorate && s.Flexible {
			b.leavePending(s, b.metered(s, old))
		}
	}
	for _, it := range items {
		if prorate && !kept(s.Items, it) {
			b.prorate(s, it, 1)
		}
	}
	s.Items, s.checked = items, b.now
}

// Cancel ends a subscription now. Its usage is billed only with invoiceNow, and its drafts stop finalizing by themselves.
func (b *Books) Cancel(s *Subscription, invoiceNow, prorate bool) *metering.Problem {
	switch {
	case s.Status == Incomplete:
		b.expire(s)
		return nil
	case !s.Ended.IsZero():
		return refuse("", "The subscription %s is canceled already.", s.ID)
	case prorate && !invoiceNow && licensed(s.Items):
		return Unsupported("prorate", "a credit that outlives its subscription: set invoice_now")
	}
	for _, in := range s.invoices {
		in.Finalizes = time.Time{}
	}
	if invoiceNow && s.Status != Paused {
		for _, it := range s.Items {
			if prorate {
				b.prorate(s, it, -1)
			}
		}
		if in := b.invoice(s, reasonCycle, b.usage(s, b.LastInvoiceHasGrace)); len(in.charges) > 0 {
			b.draft(in)
		}
	}
	s.CancelAt, s.CancelAtPeriodEnd, s.CanceledAt = time.Time{}, false, b.now
	b.end(s)
	return nil
}

// Suspend pauses an active subscription. That ends its period, and invoices the usage so far.
func (b *Books) Suspend(s *Subscription) *metering.Problem {
	if s.Status != Active {
		return refuse("", "The subscription %s is %s: only an active one can be paused.", s.ID, s.Status)
	}
	b.issue(b.invoiceEarly(s, reasonUpdate))
	s.Status = Paused
	s.End = b.now
	b.tellSubscription("paused", s)
	return nil
}

// Resume begins a new period of a paused subscription. Usage until now is never billed.
func (b *Books) Resume(s *Subscription) *metering.Problem {
	if s.Status != Paused {
		return refuse("", "The subscription %s is %s: only a paused one can be resumed.", s.ID, s.Status)
	}
	s.Status, s.Anchor = Active, b.now
	if charges := b.begin(s); len(charges) > 0 {
		b.issue(b.invoice(s, reasonCycle, charges))
	}
	b.tellSubscription("resumed", s)
	return nil
}
