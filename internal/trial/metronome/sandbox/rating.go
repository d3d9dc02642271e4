package sandbox

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// LineItem is a line of an invoice.
type LineItem struct {
	Type              string            `json:"type"` // usage or applied_commit_or_credit
	Name              string            `json:"name"`
	Product           string            `json:"product_id"`
	Quantity          *float64          `json:"quantity,omitempty"`
	Price             float64           `json:"unit_price"`
	Total             float64           `json:"total"`
	From              time.Time         `json:"starting_at"`
	To                time.Time         `json:"ending_before"`
	Commit            string            `json:"commit_id,omitempty"`
	Segment           string            `json:"commit_segment_id,omitempty"` // the commit's balance for one period
	PricingGroup      map[string]string `json:"pricing_group_values,omitempty"`
	PresentationGroup map[string]string `json:"presentation_group_values,omitempty"`
	Origin            map[string]string `json:"origin,omitempty"` // on a consolidated invoice
}

// rate returns the line items of a contract's period, with the events that were processed at asOf.
func (s *Sandbox) rate(c *Contract, from, to, asOf time.Time) []LineItem {
	items := []LineItem{}
	customer, _ := s.Customer(c.Customer)
	for i, p := range s.billing.products {
		id := UUID("product", i)
		rates := slices.DeleteFunc(slices.Clone(s.billing.rates), func(r Rate) bool { return r.Card != c.Card || r.Product != id })
		var metric Metric
		for _, m := range s.Metrics() {
			if m.ID == p.Metric {
				metric = m
			}
		}
		for k, r := range rates {
			it := LineItem{Type: "usage", Name: p.Name, Product: id, From: slices.MaxFunc([]time.Time{from, r.From}, time.Time.Compare).UTC(), To: to}
			if k+1 < len(rates) && rates[k+1].From.Before(to) {
				it.To = rates[k+1].From.UTC()
			}
			if r.Entitled && it.From.Before(it.To) {
				events := slices.DeleteFunc(s.Matching(customer, metric, from, it.To, asOf), c.omits)
				items = append(items, s.groups(it, p, r, metric, events)...)
			}
		}
	}
	return prepay(items, c.Prepaid, UUID("segment", c.Customer, from.Unix()))
}

// groups returns the line items of one rate. events are those of the whole period so far: a rate bills what the metric has gained
// in its time, which for a level may be negative.
func (s *Sandbox) groups(it LineItem, p Product, r Rate, m Metric, events []Event) (items []LineItem) {
	values := func(e Event, keys []string) map[string]string {
		found := map[string]string{}
		for _, key := range keys {
			found[key] = e.Properties[key]
		}
		return found
	}
	groups := map[string][]Event{}
	for _, e := range events {
		name := fmt.Sprint(values(e, p.PricingGroup), values(e, p.PresentationGroup))
		groups[name] = append(groups[name], e)
	}
	if len(groups) == 0 {
		groups[""] = nil
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		all := groups[name]
		before := slices.DeleteFunc(slices.Clone(all), func(e Event) bool { return !e.Timestamp.Before(it.From) })
		quantity := p.quantity(m.Aggregate(all).Sub(m.Aggregate(before)))
		if quantity.IsZero() && s.cfg.Invoicing.OmitZeros {
			continue
		}
		if all != nil {
			it.PricingGroup, it.PresentationGroup = values(all[0], p.PricingGroup), values(all[0], p.PresentationGroup)
		}
		tiers := r.Tiers
		if tiers == nil {
			tiers = []Tier{{Price: r.Price}}
		}
		for k, tier := range tiers {
			part := quantity
			if k+1 < len(tiers) {
				part = decimal.Min(part, decimal.NewFromFloat(tier.Size))
			}
			items = append(items, it.with(part.InexactFloat64(), tier.Price))
			if quantity = quantity.Sub(part); quantity.IsZero() {
				break
			}
		}
	}
	return items
}

func (it LineItem) with(quantity, price float64) LineItem {
	it.Quantity, it.Price, it.Total = &quantity, price, quantity*price
	return it
}

// prepay lets a commit cover line items in their order, and adds a negative item for each.
func prepay(items []LineItem, cents float64, segment string) []LineItem {
	out := []LineItem{}
	for _, it := range items {
		covered := min(cents, it.Total)
		if covered <= 0 {
			out = append(out, it)
			continue
		}
		paid := it
		if covered < it.Total {
			paid = it.with(covered/it.Price, it.Price)
			out = append(out, it.with(*it.Quantity-*paid.Quantity, it.Price))
		}
		paid.Commit = UUID("commit")
		paid.Segment = segment
		applied := paid
		applied.Type, applied.Quantity, applied.Total = "applied_commit_or_credit", nil, -covered
		out, cents = append(out, paid, applied), cents-covered
	}
	return out
}

// grace returns how long after its period an invoice is finalized.
func (s *Sandbox) grace() time.Duration { return max(cmp.Or(s.cfg.Invoicing.Grace, 24*time.Hour), 0) }
