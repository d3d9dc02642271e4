package invoicing

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Change is a request to create or update a subscription. What is nil or zero stays as it is.
type Change struct {
	Items             []ItemChange
	Proration         string // create_prorations, always_invoice or none; "" is the first
	ResetAnchor       bool
	EndTrial          bool
	ThresholdResets   *bool
	CancelAt          *time.Time // zero: never
	CancelAtPeriodEnd *bool
	Pause             *Pause
	PaymentMethod     *string
	Metadata          map[string]string // an empty value removes its key
	Coupons           []*Coupon         // they replace the discounts
	// IfPaid is the payment behavior pending_if_incomplete: a declined payment makes the change a PendingUpdate.
	// Earlier invoice items stay pending.
	IfPaid bool
	// TrialEnd ends the period now, and begins another trial that lasts until then.
	TrialEnd time.Time
}

// ItemChange changes the item with an ID, or adds one.
type ItemChange struct {
	ID, Price           string
	Quantity, Threshold *int64
	Deleted             bool
}

const maxItems = 20

// itemsAfter returns the items that a subscription would have after the changes.
func (b *Books) itemsAfter(s *Subscription, changes []ItemChange) ([]Item, *metering.Problem) {
	items := slices.Clone(s.Items)
	for _, c := range changes {
		i := slices.IndexFunc(items, func(it Item) bool { return it.ID == c.ID })
		switch {
		case c.ID != "" && i < 0:
			return nil, metering.Missing("subscription item", c.ID, "items")
		case c.ID == "" && (c.Price == "" || c.Deleted):
			return nil, refuse("items", "An item needs an id, or a price if it is new.")
		case c.Deleted:
			items = slices.Delete(items, i, i+1)
			continue
		case c.ID == "":
			i, items = len(items), append(items, Item{ID: newID("si"), Quantity: 1, Created: b.now, since: b.now})
		}
		it := &items[i]
		if c.Price != "" {
			price, missing := b.Price(c.Price)
			if missing != nil {
				return nil, missing
			}
			if it.Price != nil && it.Price != price {
				*it = Item{ID: it.ID, Quantity: 1, Threshold: it.Threshold, Created: it.Created, since: b.now, changed: true}
			}
			it.Price = price
		}
		if c.Quantity != nil {
			if it.Quantity = *c.Quantity; it.Price.Meter != "" {
				return nil, refuse("items", "A metered price takes no quantity.")
			}
		}
		if c.Threshold != nil {
			it.Threshold = *c.Threshold
		}
	}
	return items, checkItems(items, s.Flexible)
}

func checkItems(items []Item, flexible bool) *metering.Problem {
	if len(items) == 0 || len(items) > maxItems {
		return refuse("items", "A subscription needs 1 to %d items.", maxItems)
	}
	for i, it := range items {
		switch {
		case it.Price.Interval == Interval{}:
			return refuse("items", "A subscription needs recurring prices.")
		case it.Price.Interval != shortest(items) && !flexible:
			return refuse("items", "Items with different intervals need the flexible billing mode.")
		case it.Price.Interval != shortest(items) && it.Price.Meter != "":
			return Unsupported("items", "a metered item with a longer interval than another item")
		case it.Price.Currency != items[0].Price.Currency:
			return refuse("items", "All prices of a subscription need the same currency.")
		case it.Threshold > 0 && it.Price.Meter == "":
			return refuse("items", "Only a metered item can have a threshold.")
		case slices.ContainsFunc(items[:i], func(other Item) bool { return other.Price == it.Price }):
			return refuse("items", "A subscription can't have two items with the price %s.", it.Price.ID)
		}
	}
	return nil
}

func shortest(items []Item) Interval {
	length := func(it Item) time.Time { return it.Price.Interval.add(time.Time{}, 1) }
	return slices.MinFunc(items, func(a, b Item) int { return length(a).Compare(length(b)) }).Price.Interval
}

func licensed(items []Item) bool {
	return slices.ContainsFunc(items, func(it Item) bool { return it.Price.Meter == "" })
}

func free(items []Item) bool {
	return !slices.ContainsFunc(items, func(it Item) bool { return !it.Price.free() })
}

// checkTimes refuses times that have passed, and a short period for which Stripe would prorate licensed items.
func (b *Books) checkTimes(c Change, items []Item) *metering.Problem {
	cancels := c.CancelAt != nil && !c.CancelAt.IsZero()
	switch {
	case cancels && !c.CancelAt.After(b.now):
		return refuse("cancel_at", "cancel_at must be in the future.")
	case cancels && c.CancelAtPeriodEnd != nil:
		return refuse("cancel_at", "Set only one of cancel_at and cancel_at_period_end.")
	case cancels && licensed(items) && c.Proration != "none":
		return Unsupported("cancel_at", "prorations for cancel_at: set proration_behavior to none")
	case c.Pause != nil && !c.Pause.Resumes.IsZero() && !c.Pause.Resumes.After(b.now):
		return refuse("pause_collection[resumes_at]", "resumes_at must be in the future.")
	}
	return nil
}

// settings applies the parts of a change that bill nothing.
func (b *Books) settings(s *Subscription, c Change) {
	if c.CancelAt != nil || c.CancelAtPeriodEnd != nil {
		s.CancelAt, s.CanceledAt, s.CancelAtPeriodEnd = time.Time{}, time.Time{}, c.CancelAtPeriodEnd != nil && *c.CancelAtPeriodEnd
		if c.CancelAt != nil {
			s.CancelAt = *c.CancelAt
		}
		if s.CancelAtPeriodEnd || !s.CancelAt.IsZero() {
			s.CanceledAt = b.now
		}
	}
	if c.Pause != nil {
		s.Pause = *c.Pause
	}
	if c.Coupons != nil {
		s.Discounts = b.redeem(c.Coupons)
	}
	if c.ThresholdResets != nil {
		s.ThresholdResets = *c.ThresholdResets
	}
	if c.PaymentMethod != nil {
		s.PaymentMethod = *c.PaymentMethod
	}
	merged := map[string]string{} // events keep the old map
	for _, from := range []map[string]string{s.Metadata, c.Metadata} {
		for key, value := range from {
			if merged[key] = value; value == "" {
				delete(merged, key)
			}
		}
	}
	s.Metadata = merged
}
