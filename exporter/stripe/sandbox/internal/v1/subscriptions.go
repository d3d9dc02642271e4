package v1

import (
	"cmp"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// readChange reads what creating and updating a subscription have in common.
func readChange(c *wire.Call, f *fields) invoicing.Change {
	change := invoicing.Change{Proration: readProration(f), Metadata: f.metadata(), Coupons: readCoupons(c, f)}
	for i := 0; f.has(indexed("items", i)); i++ {
		at := indexed("items", i)
		item := readItem(f, func(name string) string { return at + "[" + name + "]" })
		item.ID, item.Deleted = f.text(at+"[id]"), f.flag(at+"[deleted]")
		change.Items = append(change.Items, item)
	}
	if f.has("cancel_at") {
		change.CancelAt = new(f.time("cancel_at"))
	}
	if f.has("cancel_at_period_end") {
		change.CancelAtPeriodEnd = new(f.flag("cancel_at_period_end"))
	}
	if f.has("default_payment_method") {
		change.PaymentMethod = new(f.text("default_payment_method"))
	}
	if name := "billing_thresholds[reset_billing_cycle_anchor]"; f.has(name) {
		change.ThresholdResets = new(f.flag(name))
	}
	return change
}

// CreateSubscription serves POST /v1/subscriptions.
func CreateSubscription(c *wire.Call) *wire.Response {
	f := readFields(c)
	s := &invoicing.Subscription{
		Customer: f.required("customer"), Flexible: f.text("billing_mode[type]", "classic", "flexible") == "flexible",
		SendInvoice:    f.text("collection_method", "charge_automatically", "send_invoice") == "send_invoice",
		WithoutPayment: cmp.Or(f.text("trial_settings[end_behavior][missing_payment_method]", "create_invoice", "pause", "cancel"), "create_invoice"),
		Anchor:         f.time("billing_cycle_anchor"), TrialEnd: f.time("trial_end"),
	}
	s.AwaitsPayment = f.text("payment_behavior", "allow_incomplete", "default_incomplete") == "default_incomplete"
	if s.SendInvoice {
		f.required("days_until_due")
	}
	if days := f.number("trial_period_days"); days > 730 || days > 0 && !s.TrialEnd.IsZero() {
		f.refuse(wire.Invalid("trial_period_days", "", "trial_period_days can be at most 730, and excludes trial_end."))
	} else if days > 0 {
		s.TrialEnd = c.Books.Now().AddDate(0, 0, int(days))
	}
	change := readChange(c, f)
	if refusal := f.done(); refusal != nil {
		return refusal
	}
	if p := c.Books.Subscribe(s, change); p != nil {
		return wire.Problem(p)
	}
	return wire.Object(showSubscription(c, s))
}

// onSubscription ends the reading of parameters, and calls do with the subscription in the path.
func onSubscription(c *wire.Call, f *fields, do func(*invoicing.Subscription) *metering.Problem) *wire.Response {
	s, missing := c.Books.Subscription(c.Request.PathValue("id"))
	if refusal := cmp.Or(wire.Problem(missing), f.done()); refusal != nil {
		return refusal
	}
	if p := do(s); p != nil {
		return wire.Problem(p)
	}
	return wire.Object(showSubscription(c, s))
}

// GetSubscription serves GET /v1/subscriptions/{id}.
func GetSubscription(c *wire.Call) *wire.Response {
	f := readFields(c).expandable("discounts.coupon.applies_to", "items.data.discounts")
	return onSubscription(c, f, func(*invoicing.Subscription) *metering.Problem { return nil })
}

// UpdateSubscription serves POST /v1/subscriptions/{id}.
func UpdateSubscription(c *wire.Call) *wire.Response {
	f := readFields(c)
	change := readChange(c, f)
	change.ResetAnchor = f.text("billing_cycle_anchor", "now", "unchanged") == "now"
	if f.unread["trial_end"] == "now" {
		change.EndTrial = f.text("trial_end") == "now"
	} else {
		change.TrialEnd = f.time("trial_end")
	}
	change.IfPaid = f.text("payment_behavior", "allow_incomplete", "pending_if_incomplete") == "pending_if_incomplete"
	if _, cleared := f.unread["pause_collection"]; cleared {
		change.Pause = &invoicing.Pause{}
		f.text("pause_collection", "")
	} else if f.has("pause_collection") {
		change.Pause = &invoicing.Pause{
			Behavior: f.required("pause_collection[behavior]", "keep_as_draft", "mark_uncollectible", "void"), Resumes: f.time("pause_collection[resumes_at]"),
		}
	}
	return onSubscription(c, f, func(s *invoicing.Subscription) *metering.Problem { return c.Books.Update(s, change) })
}

// CancelSubscription serves DELETE /v1/subscriptions/{id}.
func CancelSubscription(c *wire.Call) *wire.Response {
	f := readFields(c)
	invoiceNow, prorate := f.flag("invoice_now"), f.flag("prorate")
	return onSubscription(c, f, func(s *invoicing.Subscription) *metering.Problem { return c.Books.Cancel(s, invoiceNow, prorate) })
}

// PauseSubscription serves POST /v1/subscriptions/{id}/pause.
func PauseSubscription(c *wire.Call) *wire.Response {
	f := readFields(c)
	f.text("type", "subscription")
	return onSubscription(c, f, c.Books.Suspend)
}

// ResumeSubscription serves POST /v1/subscriptions/{id}/resume.
func ResumeSubscription(c *wire.Call) *wire.Response {
	f := readFields(c)
	f.text("billing_cycle_anchor", "now")
	return onSubscription(c, f, c.Books.Resume)
}

// ListSubscriptions serves GET /v1/subscriptions, newest first. It omits canceled ones unless status asks for them.
func ListSubscriptions(c *wire.Call) *wire.Response {
	f := readFields(c)
	customer, price := customerFilter(c, f), f.text("price")
	status := f.text("status", "all", "ended", "active", "trialing", "paused", "canceled", "past_due", "unpaid", "incomplete", "incomplete_expired")
	created, start, end := f.within("created"), f.within("current_period_start"), f.within("current_period_end")
	var all []listed
	for _, s := range slices.Backward(upToCursor(f, c.Books.Subscriptions, func(s *invoicing.Subscription) string { return s.ID })) {
		if fillsPage(f, all) {
			break
		}
		if customer == "" && clockOf(c, s.Customer) != nil {
			continue
		}
		shown := status == "all" || status == s.Status ||
			status == "ended" && !s.Ended.IsZero() || status == "" && s.Status != invoicing.Canceled
		priced := slices.ContainsFunc(s.Items, func(it invoicing.Item) bool { return is(price, it.Price.ID) })
		if shown && priced && is(customer, s.Customer) && created(s.Created) && start(s.Start) && end(s.End) {
			all = append(all, listed{id: s.ID, show: func() object { return showSubscription(c, s) }})
		}
	}
	return longList(f, "/v1/subscriptions", all)
}
