package frommetronome

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
)

// grace is how long after its period Metronome usually finalizes an invoice. Its staff can change that for an account.
const grace = 24 * time.Hour

// sum adds up the line items of one product and metric whose times touch.
type sum struct {
	feeds.Line
	shown    decimal.Decimal // in the product's unit
	per      decimal.Decimal // the largest usage that a quantity of 1 stands for
	up, down decimal.Decimal // what all roundings together may have added or taken
	rounded  map[string]bool // the groups and times that may have been rounded by themselves
}

// metered is a line item for usage.
type metered struct {
	itemJSON
	environment.Measure
	product     *product // nil if it isn't listed
	price, item string   // of its line
}

// metered returns an invoice's own line items for usage, in the order of their lines and times.
func (r *reader) metered(in *invoiceJSON) (all []metered) {
	for _, raw := range in.Items {
		it := metered{itemJSON: raw, product: r.products[raw.Product], price: raw.Product}
		if it.Type != "usage" || it.CopiedFrom != nil || it.product != nil && it.product.Type != "USAGE" {
			continue
		}
		if it.Start, it.End = cmp.Or(it.Start, in.Start).UTC(), cmp.Or(it.End, in.End).UTC(); it.product != nil {
			it.item = it.product.at(it.Start).Metric
		}
		if it.Measure = r.measures[it.item]; it.Partial { // only together can they have all events
			it.price, it.item = "", it.Event
		}
		all = append(all, it)
	}
	slices.SortStableFunc(all, func(a, b metered) int {
		return cmp.Or(cmp.Compare(a.price, b.price), cmp.Compare(a.item, b.item), a.Start.Compare(b.Start))
	})
	return all
}

// merge returns the metered lines of an invoice, without their customer.
func (r *reader) merge(in *invoiceJSON) (lines []feeds.Line) {
	var sums []*sum
	for _, it := range r.metered(in) {
		if n := len(sums); n == 0 || sums[n-1].Price != it.price || sums[n-1].Item != it.item || it.Start.After(sums[n-1].End) {
			fixed := in.End.Add(grace).UTC() // a draft takes usage until then
			sums = append(sums, &sum{rounded: map[string]bool{},
				Invoice: in.ID, Subscription: in.Contract, Price: it.price, Item: it.item, MeterID: it.Meter, Start: it.Start, End: it.End,
				InvoiceStart: in.Start.UTC(), Drafted: fixed, Fixed: fixed, Estimated: true, Sharp: true})
		}
		s := sums[len(sums)-1]
		s.Skip = cmp.Or(s.Skip, s.add(it), it.Skip)
	}
	for _, s := range sums {
		lines = append(lines, s.line(in))
	}
	return lines
}

// add adds a line item, or returns why it can't.
func (s *sum) add(it metered) (skip string) {
	if it.End.After(s.End) {
		s.End = it.End
	}
	p := it.product
	if p == nil {
		return "its product " + it.Product + " isn't listed"
	}
	first, last := p.at(it.Start), p.at(it.End.Add(-time.Second))
	u, known := first.unit()
	switch later, _ := last.unit(); {
	case !known:
		return "its product converts or rounds the quantity in an unknown way"
	case first.Metric != last.Metric || !u.equal(later):
		return "its product has changed the metric or the unit within the line's period"
	case it.Quantity == nil:
		return "a line item has no quantity"
	case !it.Start.Before(it.End) || it.Start.Unix()%60 != 0 || it.End.Unix()%60 != 0:
		return "a line item has no period of full minutes"
	}
	s.Quantity, s.shown = s.Quantity.Add(u.usage(it.Quantity.Decimal)), s.shown.Add(it.Quantity.Decimal)
	s.per = decimal.Max(s.per, u.usage(decimal.NewFromInt(1)))
	if it.Partial {
		s.Doubt = "the line's billable metrics count only events with certain properties"
	}
	if len(it.PricingGroup)+len(last.Group) > 0 || it.Partial {
		s.NoCarry = "the price depends on the usage's dimensions: void the invoice and regenerate it instead"
	}
	// Tiers and commits divide what is already rounded.
	part, _ := json.Marshal([]any{it.Product, it.Start, it.End, it.PricingGroup, it.ShowingGroup}) // texts and times: it can't fail
	if !s.rounded[string(part)] && u.up.Add(u.down).IsPositive() {
		s.rounded[string(part)], s.up, s.down = true, s.up.Add(u.usage(u.up)), s.down.Add(u.usage(u.down))
	}
	return ""
}

// line returns the sum as a line of its invoice.
func (s *sum) line(in *invoiceJSON) feeds.Line {
	l := s.Line
	// Metronome's numbers are floats, and it doesn't say how many decimals it keeps. This trusts 9 of them, and 14 digits.
	blur := decimal.Max(s.per.Shift(-9), l.Quantity.Abs().Shift(-14), decimal.New(1, -24))
	converted := !l.Quantity.Equal(s.shown) && l.Price != ""
	l.Quantity = l.Quantity.Round(1 - int32(blur.NumDigits()) - blur.Exponent())
	l.Less, l.More, l.Roundings = s.up.Add(blur), blur, len(s.rounded)
	// Of two usages that are a whole step apart, only one is rounded to this quantity.
	if s.down.IsPositive() {
		l.More = s.down.Sub(blur)
	} else if s.up.IsPositive() {
		l.Less = s.up.Sub(blur)
	}
	if converted {
		l.Notes = append(l.Notes, fmt.Sprintf("the invoice shows %s, in the product's unit", s.shown))
	}
	if l.Roundings > 0 {
		l.Notes = append(l.Notes, fmt.Sprintf("the product rounds the quantity, so a difference of less than %s can't be seen", s.up.Add(s.down)))
	}
	if l.Unbillable = in.unbillable(); l.Unbillable {
		l.Notes = append(l.Notes, "the invoice is unbillable")
	}
	if in.From != "" {
		l.Notes = append(l.Notes, "the invoice was regenerated from "+in.From)
	}
	switch {
	case in.Status == void:
		l.Skip = "the invoice is void, so it bills nothing"
		l.Void = true
	case in.Status != finalized:
		l.Skip = fmt.Sprintf("the invoice has the unknown status %q", in.Status)
	case in.Correction != nil:
		l.Skip = "the invoice corrects " + in.Correction.Of
	}
	return l
}

// lines returns the metered lines of a customer's invoices, but for the drafts. A void line is replaced by any other that bills its
// metric for some of its time: regenerating does that, and so does a new contract that begins in the past.
func (r *reader) lines(c *api.Customer, invoices []*invoiceJSON, contracts filters) (all []feeds.Line) {
	var valid []feeds.Line
	status, corrected := map[string]string{}, map[string]bool{}
	for _, in := range invoices {
		lines := r.merge(in)
		if status[in.ID] = in.Status; in.Status != draft {
			all = append(all, lines...)
		}
		if in.Status != void && in.Correction != nil {
			corrected[in.Correction.Of] = true
		} else if in.Status != void {
			valid = append(valid, lines...)
		}
	}
	for i := range all {
		l := &all[i]
		l.Customer = c.ID
		l.Aliases = c.Aliases
		if corrected[l.Invoice] {
			l.Credited, l.Notes = true, append(l.Notes, "another invoice corrects this one, and isn't compared")
		}
		for _, other := range valid {
			if status[l.Invoice] == void && overlap(l, &other) && !contracts.divide(l, &other) {
				l.ReplacedBy, l.Skip = other.Invoice, ""
				l.Void = false
			}
		}
		if l.Void {
			l.Notes = append(l.Notes, "no invoice replaces it")
		}
	}
	contracts.join(all, invoices)
	return all
}
