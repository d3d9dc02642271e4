package invoicing

import (
	"cmp"
	"errors"
	"time"
)

// Rules say when invoices are made, and how.
type Rules struct {
	// DraftDelay is how long after the end of a period its draft is created. Defaults to 0.
	DraftDelay time.Duration
	// Grace is how long a draft stays one. Defaults to 1 h; if negative, only a request finalizes it.
	Grace time.Duration
	// EventDelay is the longest time until an event is listed. Delays vary, so events appear out of order. Defaults to 0.
	EventDelay time.Duration
	// FullReplies makes replies as large as Stripe's: they are indented, an item has its price a second time as a plan,
	// and the event of a renewal repeats the items. That makes tests slower.
	FullReplies bool

	Readings
}

// Readings has a switch for everything about invoices that Stripe's documentation leaves open.
type Readings struct {
	// CutAtSecond divides usage at the period's exact bounds. By default it is divided at the start of their minute.
	// Metered lines show the minute either way.
	CutAtSecond bool `json:"cut_at_second,omitempty"`
	// BoundInEarlier gives an event that is exactly on the cut to the earlier period.
	BoundInEarlier bool `json:"bound_in_earlier,omitempty"`
	// QuantityDecimal adds quantity_decimal to lines.
	QuantityDecimal bool `json:"quantity_decimal,omitempty"`
	// TransformedQuantity shows the quantity after transform_quantity instead of before.
	TransformedQuantity bool `json:"transformed_quantity,omitempty"`
	// ThresholdRemainders shows only what no threshold invoice has billed. By default a line has the period's total,
	// and another line takes back what was billed.
	ThresholdRemainders bool `json:"threshold_remainders,omitempty"`
	// BareInvoiceItems shows the usage of a removed price as one unit without a price or a period.
	BareInvoiceItems bool `json:"bare_invoice_items,omitempty"`
	// RemovedUnderItem gives that usage the parent subscription_item_details instead of invoice_item_details.
	RemovedUnderItem bool `json:"removed_under_item,omitempty"`
	// RemovedIsProration marks that usage as a proration.
	RemovedIsProration bool `json:"removed_is_proration,omitempty"`
	// DeletedUnlisted refuses to list subscriptions and invoices by a customer who is deleted.
	DeletedUnlisted bool `json:"deleted_unlisted,omitempty"`
	// WholePeriodLines shows the whole period on the line of an item that was added or changed in it.
	WholePeriodLines bool `json:"whole_period_lines,omitempty"`
	// LastInvoiceHasGrace counts the last invoice of a subscription again when it is finalized.
	LastInvoiceHasGrace bool `json:"last_invoice_has_grace,omitempty"`
	// FreezeOnlyChanged fixes only the line of a changed price when the draft is created, not all lines.
	FreezeOnlyChanged bool `json:"freeze_only_changed,omitempty"`
	// OldestItemBills bills usage only on the oldest of a customer's items on a meter. By default each bills all of it.
	OldestItemBills bool `json:"oldest_item_bills,omitempty"`
	// EmptyTrialLines shows the quantity 0 for a trial.
	EmptyTrialLines bool `json:"empty_trial_lines,omitempty"`
	// OldEvents gives events in API version 2025-02-24.acacia, which has periods on the subscription.
	OldEvents bool `json:"old_events,omitempty"`
	// PermissionCode adds the code more_permissions_required to a 403 for prices, subscriptions, invoices and events.
	PermissionCode bool `json:"permission_code,omitempty"`
	// UsageLeftPending has a pause or a reset of the anchor leave the usage so far in a pending invoice item.
	UsageLeftPending bool `json:"usage_left_pending,omitempty"`
}

// Validate returns what is wrong with the rules.
func (r Rules) Validate() error {
	switch {
	case r.DraftDelay < 0 || r.EventDelay < 0:
		return errors.New("invoicing: the delays of drafts and events can't be negative")
	case r.Grace > 72*time.Hour:
		return errors.New("invoicing: Stripe allows a grace of at most 72 hours")
	}
	return nil
}

func (r Rules) withDefaults() Rules {
	r.Grace = cmp.Or(r.Grace, time.Hour)
	return r
}

// cut returns the first second whose events belong to the period that begins at edge.
func (r Rules) cut(edge time.Time) time.Time {
	if !r.CutAtSecond {
		edge = edge.Truncate(time.Minute)
	}
	if r.BoundInEarlier {
		edge = edge.Add(time.Second)
	}
	return edge
}
