package frommetronome

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
)

// scheduledJSON is what a contract charges for a product during some time.
type scheduledJSON struct {
	Product  string    `json:"product_id"`
	End      time.Time `json:"ending_before"` // zero if it goes on
	List     *rateJSON `json:"list_rate"`
	Override *rateJSON `json:"override_rate"`
}

type rateJSON struct {
	Type  string      `json:"rate_type"`
	Price *api.Number `json:"price"`
	Tiers []struct {
		Size  api.Number `json:"size"`
		Price api.Number `json:"price"`
	} `json:"tiers"`
	Currency struct {
		Name string `json:"name"`
	} `json:"credit_type"`
}

func unclear(why string) error { return fmt.Errorf("%w: %s", settle.ErrUnclear, why) }

// OwnLine tells package invoice how usage of a term was priced.
func (a *accounts) OwnLine(ctx context.Context, l *feeds.Line, t settle.Term, b *feeds.Budget) (settle.Line, error) {
	ctx = api.Metered(ctx, b.Spend)
	invoices, err := a.invoices(ctx, l.Customer, since(t.Start))
	var own settle.Line
	for at := t.Start; err == nil && at.Before(t.End); {
		before := own
		own, at, err = a.priced(ctx, l.Customer, invoices, t, at)
		if err == nil && before.Tiers != nil && !sameUnitPrice(before.Price, own.Price) {
			err = unclear("the usage had several rates")
		}
		own.Balance = cmp.Or(before.Balance, own.Balance)
	}
	return own, denied(err, feeds.ErrPermission)
}

func sameUnitPrice(a, b settle.Price) bool {
	return len(a.Tiers)+len(b.Tiers) == 2 && a.Tiers[0].Unit.Equal(b.Tiers[0].Unit) && a.Currency == b.Currency
}

// OpenLine tells package invoice how usage would be priced at t.End. The draft shows the line's quantity.
func (a *accounts) OpenLine(ctx context.Context, customer string, t *settle.Term, b *feeds.Budget,
) (open settle.Line, err error) {
	ctx = api.Metered(ctx, b.Spend)
	invoices, err := a.invoices(ctx, customer, since(t.End))
	if err == nil {
		open, _, err = a.priced(ctx, customer, invoices, *t, t.End)
	}
	return open, denied(err, feeds.ErrPermission)
}

// priced returns the line that has a meter's usage of some time, and when its rate or its period ends.
func (a *accounts) priced(ctx context.Context, customer string, invoices []*invoiceJSON, t settle.Term, at time.Time,
) (l settle.Line, until time.Time, err error) {
	i := slices.IndexFunc(invoices, func(in *invoiceJSON) bool {
		return in.Contract == t.Subscription && in.Status != void && !at.Before(in.Start) && at.Before(in.End)
	})
	if i < 0 || invoices[i].unbillable() {
		return l, until, unclear("its period has no billable invoice")
	}
	in := invoices[i]
	rate, err := a.rate(ctx, customer, t, at)
	if err != nil {
		return l, until, err
	}
	until = in.End
	if rate.End.After(at) && rate.End.Before(in.End) {
		until = rate.End
	}
	u, known := a.products[rate.Product].at(at).unit()
	l.Price = rate.price(u)
	if !known || l.Tiers == nil || u.up.Add(u.down).IsPositive() {
		return l, until, unclear("its product rounds the usage, or has a rate that is neither flat nor tiered")
	}
	err = addItems(&l, in, rate.Product, u, at)
	return l, until, err
}

// addItems gives a line the quantity and the balance that a product's line items show for the rate of some time.
func addItems(l *settle.Line, in *invoiceJSON, product string, u unit, at time.Time) error {
	overage := false
	for _, it := range in.Items {
		if it.Type != "usage" || it.Product != product || it.Quantity == nil || it.Quantity.IsZero() {
			continue
		}
		overage = overage || it.Commit == "" && it.Price.IsPositive()
		if it.Commit != "" {
			l.Balance = "the commit or credit " + cmp.Or(it.Segment, it.Commit)
		}
		if at.Before(it.Start) || !at.Before(cmp.Or(it.End, in.End)) {
			continue
		}
		listed := func(t settle.Tier) bool { return t.Unit.Equal(u.rate(it.Price)) }
		switch {
		case it.Commit == "" && !slices.ContainsFunc(l.Tiers, listed):
			return unclear("the invoice shows another price than the contract")
		case len(it.ShowingGroup) > 0 && len(l.Tiers) > 1:
			return unclear("the price's tiers may apply to each group of usage separately")
		}
		l.Quantity = l.Quantity.Add(u.usage(it.Quantity.Decimal))
	}
	if overage {
		l.Balance = ""
	}
	return nil
}

// rate returns the one rate that a contract has for a meter at some time.
func (a *accounts) rate(ctx context.Context, customer string, t settle.Term, at time.Time) (*scheduledJSON, error) {
	var selectors []map[string]string
	for id, p := range a.products {
		if p.Type == "USAGE" && a.measures[p.at(at).Metric].Meter == t.Meter {
			selectors = append(selectors, map[string]string{"product_id": id})
		}
	}
	if selectors == nil {
		return nil, unclear("no product bills its meter")
	}
	rates, err := api.List[scheduledJSON](ctx, a.client, api.Request{
		Path: "/v1/contracts/getContractRateSchedule",
		Body: map[string]any{
			"customer_id": customer, "contract_id": t.Subscription, "at": at.UTC(), "selectors": selectors,
		},
	})
	switch {
	case err != nil:
		return nil, err
	case len(rates) != 1 || rates[0].List == nil || a.products[rates[0].Product] == nil:
		return nil, unclear("the contract has no rate for its meter, or several")
	}
	return &rates[0], nil
}

// price returns the rate for the meter's unit, or no tiers if it has another type. It joins tiers with one price.
func (s *scheduledJSON) price(u unit) settle.Price {
	r := cmp.Or(s.Override, s.List)
	p := settle.Price{Currency: cmp.Or(r.Currency.Name, s.List.Currency.Name)}
	if p.Currency == "" || p.Currency == "USD (cents)" { // after a number, that reads like dollars
		p.Currency = "cents (USD)"
	}
	if strings.EqualFold(r.Type, "FLAT") && r.Price != nil {
		p.Tiers = []settle.Tier{{Unit: u.rate(*r.Price)}}
	}
	if !strings.EqualFold(r.Type, "TIERED") {
		return p
	}
	var top decimal.Decimal
	for _, t := range r.Tiers {
		top = top.Add(u.usage(t.Size.Decimal))
		if last := len(p.Tiers) - 1; last >= 0 && p.Tiers[last].Unit.Equal(u.rate(t.Price)) {
			p.Tiers = p.Tiers[:last]
		}
		p.Tiers = append(p.Tiers, settle.Tier{UpTo: top, Unit: u.rate(t.Price)})
	}
	return p
}

// rate returns what one unit of usage costs at the product's price.
func (u unit) rate(price api.Number) decimal.Decimal { return price.Mul(u.per).DivRound(u.times, 24) }
