package v1

import (
	"maps"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// embeddedLines is how many lines an invoice contains.
const embeddedLines = 10

func orNull[T comparable](v T) *T {
	var zero T
	if v == zero {
		return nil
	}
	return &v
}

func unix(t time.Time) *int64 {
	if t.IsZero() {
		return nil
	}
	return new(t.Unix())
}

// whole returns an amount if it has no fraction of a cent.
func whole(d decimal.Decimal) *int64 {
	if !d.IsInteger() {
		return nil
	}
	return new(d.IntPart())
}

func choose(first bool, a, b string) string {
	if first {
		return a
	}
	return b
}

func showPrice(c *wire.Call, p *invoicing.Price) object {
	o := object{
		"id": p.ID, "object": "price", "active": true, "created": p.Created.Unix(), "currency": p.Currency, "livemode": c.World.Live,
		"metadata": p.Metadata, "product": p.Product, "type": "recurring", "billing_scheme": choose(p.Tiers != nil, "tiered", "per_unit"),
		"tiers_mode": orNull(p.TiersMode), "transform_quantity": nil, "unit_amount": nil, "unit_amount_decimal": nil,
		"recurring": object{
			"interval": p.Interval.Unit, "interval_count": p.Interval.Count, "meter": orNull(p.Meter),
			"usage_type": choose(p.Meter != "", "metered", "licensed"),
		},
	}
	if p.Tiers == nil {
		o["unit_amount"], o["unit_amount_decimal"] = whole(p.Unit), p.Unit.String()
	}
	if p.Interval.Unit == "" {
		o["type"] = "one_time"
		o["recurring"] = nil
	}
	if p.DivideBy > 0 {
		o["transform_quantity"] = object{"divide_by": p.DivideBy, "round": choose(p.RoundUp, "up", "down")}
	}
	return o
}

// showPlan returns a price in the shape that prices had first.
func showPlan(c *wire.Call, p *invoicing.Price) object {
	price := showPrice(c, p)
	o := object{
		"object": "plan", "amount": price["unit_amount"], "amount_decimal": price["unit_amount_decimal"],
		"transform_usage": price["transform_quantity"], "nickname": nil, "trial_period_days": nil,
	}
	const same = "id active billing_scheme created currency livemode metadata product tiers_mode"
	for name := range strings.FieldsSeq(same) {
		o[name] = price[name]
	}
	recurring, _ := price["recurring"].(object)
	maps.Copy(o, recurring)
	return o
}

func showItem(c *wire.Call, s *invoicing.Subscription, it invoicing.Item) object {
	start, end := s.Period(it)
	o := object{
		"id": it.ID, "object": "subscription_item", "created": it.Created.Unix(), "subscription": s.ID, "price": showPrice(c, it.Price),
		"current_period_start": start.Unix(), "current_period_end": end.Unix(),
		"billing_thresholds": nil, "metadata": object{},
	}
	if it.Price.Meter == "" {
		o["quantity"] = it.Quantity
	}
	if c.Books.FullReplies {
		o["plan"] = showPlan(c, it.Price)
	}
	if it.Threshold > 0 {
		o["billing_thresholds"] = object{"usage_gte": it.Threshold}
	}
	return o
}

func showItems(c *wire.Call, s *invoicing.Subscription) (items []object) {
	for _, it := range s.Items {
		items = append(items, showItem(c, s, it))
	}
	return items
}

func collection(sendInvoice bool) string {
	return choose(sendInvoice, "send_invoice", "charge_automatically")
}

func showSubscription(c *wire.Call, s *invoicing.Subscription) object {
	o := object{
		"id": s.ID, "object": "subscription", "customer": s.Customer, "status": s.Status, "livemode": c.World.Live, "metadata": s.Metadata,
		"created": s.Created.Unix(), "start_date": s.Created.Unix(), "billing_cycle_anchor": s.Anchor.Unix(), "currency": s.Items[0].Price.Currency,
		"billing_mode": object{"type": choose(s.Flexible, "flexible", "classic")}, "collection_method": collection(s.SendInvoice),
		"cancel_at": unix(s.CancelAt), "cancel_at_period_end": s.CancelAtPeriodEnd, "canceled_at": unix(s.CanceledAt), "ended_at": unix(s.Ended),
		"trial_start": nil, "trial_end": unix(s.TrialEnd), "trial_settings": object{"end_behavior": object{"missing_payment_method": s.WithoutPayment}},
		"default_payment_method": orNull(s.PaymentMethod), "latest_invoice": orNull(s.LatestInvoice),
		"billing_thresholds": nil, "pause_collection": nil, "schedule": nil, "test_clock": clockOf(c, s.Customer),
		"items": listObject[object]{"list", showItems(c, s), false, "/v1/subscription_items?subscription=" + s.ID},
	}
	o["discounts"] = showDiscounts(c, "discounts", s.ID, s.Discounts)
	if !s.TrialEnd.IsZero() {
		o["trial_start"] = s.TrialStart.Unix()
	}
	if u := s.PendingUpdate; u != nil {
		o["pending_update"] = object{"expires_at": u.Expires.Unix(), "subscription_items": showItems(c, &u.After)}
	}
	if s.ThresholdResets {
		o["billing_thresholds"] = object{"amount_gte": nil, "reset_billing_cycle_anchor": true}
	}
	if s.Pause.Behavior != "" {
		o["pause_collection"] = object{"behavior": s.Pause.Behavior, "resumes_at": unix(s.Pause.Resumes)}
	}
	return o
}

func showLines(c *wire.Call, in *invoicing.Invoice) []object {
	lines := []object{}
	discounted := in.Discounted()
	for i, l := range in.Lines {
		details := object{"invoice_item": orNull(l.InvoiceItem), "proration": l.Proration, "subscription": in.Subscription}
		kind := choose(l.Item != "", "subscription_item_details", "invoice_item_details")
		if l.Item != "" {
			details["subscription_item"] = l.Item
		}
		if l.Price != nil && l.Price.Interval.Unit == "" {
			details["subscription"] = nil
		}
		parent := object{"type": kind, "subscription_item_details": nil, "invoice_item_details": nil}
		parent[kind] = details
		o := object{
			"id": l.ID, "object": "line_item", "invoice": in.ID, "amount": l.Amount, "currency": in.Currency, "livemode": c.World.Live,
			"period": object{"start": l.Start.Unix(), "end": l.End.Unix()}, "parent": parent, "pricing": nil, "quantity": nil, "metadata": object{},
		}
		if l.Price != nil {
			o["pricing"] = object{"type": "price_details", "price_details": object{"price": l.Price.ID, "product": l.Price.Product}}
		}
		o["discountable"] = !l.Proration
		o["discount_amounts"] = showDiscounted(c, "lines.data.discount_amounts", in, discounted[i])
		var exact *string
		if l.Quantity.Valid {
			o["quantity"], exact = l.Quantity.Decimal.BigInt(), new(l.Quantity.Decimal.Round(12).String())
		}
		if c.Books.QuantityDecimal {
			o["quantity_decimal"] = exact
		}
		lines = append(lines, o)
	}
	return lines
}

func showInvoice(c *wire.Call, in *invoicing.Invoice) object {
	lines, total := showLines(c, in), int64(0)
	for _, l := range in.Lines {
		total += l.Amount
	}
	subtotal := total
	discounted := make([]int64, len(in.Discounts))
	for _, line := range in.Discounted() {
		for i, cents := range line {
			discounted[i] += cents
			total -= cents
		}
	}
	var paid int64
	if in.Status == invoicing.Paid {
		paid = max(total-in.CreditedBefore, 0)
	}
	return object{
		"id": in.ID, "object": "invoice", "customer": in.Customer, "status": in.Status, "billing_reason": in.Reason, "livemode": c.World.Live,
		"created": in.Created.Unix(), "period_start": in.Start.Unix(), "period_end": in.End.Unix(), "currency": in.Currency,
		"discounts":              showDiscounts(c, "discounts", in.Subscription, in.Discounts),
		"total_discount_amounts": showDiscounted(c, "total_discount_amounts", in, discounted),

		"subtotal": subtotal, "total": total, "collection_method": collection(in.SendInvoice), "metadata": object{},
		"automatically_finalizes_at": unix(in.Finalizes), "from_invoice": nil, "test_clock": clockOf(c, in.Customer),
		"auto_advance": !in.Finalizes.IsZero() || in.Status == invoicing.Open, "amount_paid": paid,
		"pre_payment_credit_notes_amount": in.CreditedBefore, "post_payment_credit_notes_amount": in.CreditedAfter,
		"parent": object{"type": "subscription_details", "quote_details": nil, "subscription_details": object{"subscription": in.Subscription}},
		"status_transitions": object{
			"finalized_at": unix(in.FinalizedAt), "paid_at": unix(in.PaidAt), "voided_at": unix(in.VoidedAt), "marked_uncollectible_at": unix(in.UncollectibleAt),
		},
		"lines": listObject[object]{"list", lines[:min(len(lines), embeddedLines)], len(lines) > embeddedLines, "/v1/invoices/" + in.ID + "/lines"},
	}
}
