package frommetronome

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
)

// Schedules returns a reader of the billing periods of some event types.
func Schedules(client *api.Client, measure Measures, events []string) periods.Schedules {
	return &schedules{client, measure, slices.Compact(slices.Sorted(slices.Values(events)))}
}

type schedules struct {
	client  *api.Client
	measure Measures
	events  []string
}

// Meters implements periods.Schedules. An event type is its own id, since its metrics may change.
func (s *schedules) Meters(context.Context) (map[string]string, error) {
	ids := map[string]string{}
	for _, event := range s.events {
		ids[event] = event
	}
	return ids, nil
}

// Customers returns the names of each customer who isn't archived: the id, and then the ingest aliases.
func (s *schedules) Customers(ctx context.Context, spend func() error) (names [][]string, err error) {
	request := api.Request{Path: "/v1/customers", Query: url.Values{"limit": {"100"}}}
	all, err := api.List[api.Customer](api.Metered(ctx, spend), s.client, request)
	for _, c := range all {
		names = append(names, append([]string{c.ID}, c.Aliases...))
	}
	return names, denied(err, periods.ErrDenied)
}

// Periods implements periods.Schedules.
func (s *schedules) Periods(ctx context.Context, name string, from, now time.Time, spend func() error) (items []periods.Item, err error) {
	defer func() { err = denied(err, periods.ErrDenied) }()
	ctx, r := api.Metered(ctx, spend), &reader{client: s.client, measure: s.measure}
	c, err := s.client.Customer(ctx, name)
	if c == nil {
		return nil, err
	}
	contracts, err := r.contracts(ctx, c.ID)
	if err != nil {
		return nil, err
	}
	contracts = slices.DeleteFunc(contracts, func(c contractJSON) bool { return !c.End.IsZero() && !c.End.After(from) })
	bills, leaves, err := r.division(ctx, c.ID, contracts, from)
	if err != nil {
		return nil, err
	}
	for _, c := range contracts {
		bounds, err := c.bounds(from, now)
		if err != nil {
			return nil, err
		}
		for _, event := range s.events {
			for i := 1; i < len(bounds) && !leaves(c, event); i++ {
				others := slices.DeleteFunc(slices.Clone(contracts), func(o contractJSON) bool { return !bills[[2]string{o.ID, event}] })
				items = append(items, periods.Item{ID: c.ID + "/" + event, Meter: event, Added: c.Start.UTC(), Begins: bounds[i-1], Ends: bounds[i],
					Invoiced: bills[[2]string{c.ID, event}] && !c.hasOwnPart(others, bounds[i-1], bounds[i])})
			}
		}
	}
	return items, nil
}

// division returns a function that reports whether a contract leaves an event type to another one of the same time. Only their
// invoices tell, so it reads those if contracts overlap. bills has what they show, by contract and event type.
func (r *reader) division(ctx context.Context, customer string, contracts []contractJSON, from time.Time) (bills map[[2]string]bool, leaves func(contractJSON, string) bool, err error) {
	bills = map[[2]string]bool{}
	if slices.ContainsFunc(contracts, func(c contractJSON) bool { return slices.ContainsFunc(contracts, c.overlaps) }) {
		invoices, err := r.invoices(ctx, customer, since(from))
		if err != nil {
			return nil, nil, err
		}
		for _, in := range invoices {
			for event := range r.billed(in) {
				bills[[2]string{in.Contract, event}] = true
			}
		}
	}
	return bills, func(c contractJSON, event string) bool {
		return !bills[[2]string{c.ID, event}] && slices.ContainsFunc(contracts, func(o contractJSON) bool { return c.overlaps(o) && bills[[2]string{o.ID, event}] })
	}, nil
}

func (c contractJSON) overlaps(o contractJSON) bool {
	return c.ID != o.ID && (c.End.IsZero() || o.Start.Before(c.End)) && (o.End.IsZero() || c.Start.Before(o.End))
}

// bounds returns the bounds of the contract's periods that end after from, up to the one after the current one.
func (c contractJSON) bounds(from, now time.Time) (bounds []time.Time, err error) {
	anchor := c.Schedule.Anchor.UTC()
	months, known := map[string]int{"WEEKLY": 0, "MONTHLY": 1, "QUARTERLY": 3, "ANNUAL": 12}[c.Schedule.Frequency]
	if !known || anchor.IsZero() || c.Start.IsZero() {
		return nil, fmt.Errorf("contract %s has a billing frequency that weir doesn't know (%q): insert its billing periods "+
			"into weir.edges by hand (see docs/billing/periods.md)", c.ID, c.Schedule.Frequency)
	}
	nth := func(n int) time.Time {
		if months == 0 {
			return anchor.AddDate(0, 0, 7*n)
		}
		t := anchor.AddDate(0, n*months, 0)
		if t.Day() != anchor.Day() { // the month is too short
			t = t.AddDate(0, 0, -t.Day())
		}
		return t
	}
	n := 0
	for nth(n).After(c.Start) {
		n--
	}
	bounds = []time.Time{c.Start.UTC()}
	for ahead := 0; ahead < 2 && (c.End.IsZero() || bounds[len(bounds)-1].Before(c.End)); n++ {
		t := nth(n)
		if !c.End.IsZero() && t.After(c.End) {
			t = c.End.UTC()
		}
		switch {
		case !t.After(c.Start):
		case !t.After(from):
			bounds[0] = t
		default:
			if bounds = append(bounds, t); t.After(now) {
				ahead++
			}
		}
	}
	return bounds, nil
}
