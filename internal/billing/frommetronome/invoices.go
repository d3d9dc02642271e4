package frommetronome

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
)

// Invoices returns a reader of invoices. It keeps the products that it reads, so take a new one for each comparison. It isn't safe
// for concurrent use. remembers is how long Metronome ignores a repeated event.
func Invoices(client *api.Client, measure Measures, remembers time.Duration) feeds.Feed {
	return feeds.ByCustomer(&accounts{reader{client: client, measure: measure}, remembers})
}

type accounts struct {
	reader
	remembers time.Duration
}

// Remembers implements feeds.Accounts.
func (a *accounts) Remembers() time.Duration { return a.remembers }

// Terms implements feeds.Provider. Metronome has a line item for free usage too, and one invoice for a period.
func (*accounts) Terms(context.Context, *feeds.Line, *feeds.Budget) (feeds.Terms, error) {
	return feeds.Terms{}, nil
}

// Lines implements feeds.Provider. An invoice counts as created when its period ends.
func (a *accounts) Lines(ctx context.Context, q feeds.Query, b *feeds.Budget) (lines []feeds.Line, err error) {
	ctx = api.Metered(ctx, b.Spend)
	customers, err := a.customers(ctx, q.Customer)
	for _, c := range customers {
		var named *invoiceJSON
		wanted := since(q.Since)
		if q.Invoice != "" { // with those that may replace it
			wanted = func(in *invoiceJSON) bool {
				if in.ID == q.Invoice {
					named = in
				}
				return named == nil || since(named.Start)(in)
			}
		}
		invoices, err := a.invoices(ctx, c.ID, wanted)
		var contracts []contractJSON
		if err == nil && concurrent(invoices) {
			contracts, err = a.contracts(ctx, c.ID)
		}
		if err != nil {
			return lines, denied(err, feeds.ErrPermission)
		}
		switch found := a.lines(&c, invoices, filtersOf(contracts)); {
		case q.Invoice == "":
			lines = append(lines, found...)
		case named == nil:
		case named.Status == draft:
			return nil, errors.New("the invoice is still a draft: compare it once it is finalized")
		default:
			return slices.DeleteFunc(found, func(l feeds.Line) bool { return l.Invoice != q.Invoice }), nil
		}
	}
	if err == nil && q.Invoice != "" {
		err = fmt.Errorf("Metronome has no usage invoice %s, or it belongs to another customer", q.Invoice)
	}
	return lines, denied(err, feeds.ErrPermission)
}

// customers returns the customer with a name, or all for "", also the archived ones.
func (a *accounts) customers(ctx context.Context, name string) (all []api.Customer, err error) {
	if name != "" {
		c, err := a.client.Customer(ctx, name)
		if c == nil {
			return nil, err
		}
		return []api.Customer{*c}, nil
	}
	for _, archived := range []string{"false", "true"} {
		found, err := api.List[api.Customer](ctx, a.client, api.Request{Path: "/v1/customers", Query: url.Values{"limit": {"100"}, "only_archived": {archived}}})
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// Account implements feeds.Accounts.
func (a *accounts) Account(ctx context.Context, name string, from time.Time, b *feeds.Budget) (account feeds.Account, err error) {
	defer func() { err = denied(err, feeds.ErrPermission) }()
	ctx = api.Metered(ctx, b.Spend)
	c, err := a.client.Customer(ctx, name)
	if c == nil {
		return account, err
	}
	wanted := since(from)
	if from.IsZero() {
		wanted = func(in *invoiceJSON) bool { return in.Status == draft }
	}
	invoices, err := a.invoices(ctx, c.ID, wanted)
	if err != nil {
		return account, err
	}
	contracts, err := a.contracts(ctx, c.ID)
	if err != nil {
		return account, err
	}
	account = feeds.Account{ID: c.ID, Aliases: c.Aliases, Drafts: map[string]feeds.Draft{}}
	account.Lines = a.lines(c, invoices, filtersOf(contracts))
	for _, in := range invoices {
		if in.Status == draft {
			account.Drafts[in.ID] = feeds.Draft{Customer: c.ID, Start: in.Start, Created: in.End, Due: in.End.Add(grace)}
		}
	}
	for _, contract := range contracts {
		s := a.expectations(contract, invoices)
		s.Customer, s.Aliases = c.ID, c.Aliases
		account.Subscriptions = append(account.Subscriptions, s)
	}
	return account, nil
}

// expectations returns what a contract says about the customer's invoices. It goes on for as long as it has a draft. Any usage from
// a draft's start on may still get a line.
func (a *accounts) expectations(c contractJSON, invoices []*invoiceJSON) feeds.Subscription {
	s := feeds.Subscription{ID: c.ID, Started: c.Start, KeepsRemoved: true}
	invoiced := c.Start
	for _, in := range invoices {
		switch {
		case in.Contract != c.ID:
		case in.Status == draft:
			if s.Items == nil { // the latest
				s.Uncollected = in.unbillable()
			}
			for _, meter := range append([]string{""}, slices.Sorted(maps.Values(a.billed(in)))...) {
				s.Items = append(s.Items, feeds.SubscriptionItem{MeterID: meter, Period: feeds.Span{Start: in.Start, End: in.End}})
			}
		case in.End.After(invoiced):
			invoiced = in.End
		}
	}
	if s.Items == nil {
		s.Ended, s.Items = c.End, []feeds.SubscriptionItem{{Period: feeds.Span{Start: invoiced}}}
	}
	return s
}
