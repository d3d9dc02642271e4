package environment

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/internal/engine/count/periods"
	"github.com/weir-relay/weir/internal/engine/verify/invoice/feeds"
	"github.com/weir-relay/weir/internal/providers/metronome/api"
	"github.com/weir-relay/weir/internal/providers/metronome/billing"
)

// InvoiceFeed returns a reader of invoices. Take a new one for each comparison. It isn't safe for concurrent use.
func (r Records) InvoiceFeed() feeds.Feed {
	return billing.Invoices(r.e.api, r.measures, provider.Metronome.Remembers)
}

// Schedules returns a reader of the billing periods of the lane's meters of raw usage.
func (r Records) Schedules() periods.Schedules {
	var events []string
	for _, u := range r.e.catalog.uses {
		events = append(events, u.Event)
	}
	return billing.Schedules(r.e.api, r.measures, events)
}

// measures returns what each billable metric measures, by its id.
func (r Records) measures(ctx context.Context) (map[string]billing.Measure, error) {
	meters, err := r.MetersByEvent(api.Metered(ctx, func() error { return nil })) // the lane keeps the list anyway
	if err != nil {
		return nil, err
	}
	events := map[string]int{} // how many a meter's id stands for
	for _, m := range meters {
		events[m.ID]++
	}
	all := map[string]billing.Measure{}
	for _, m := range r.e.catalog.list() {
		var takes []string
		for event := range meters {
			if m.EventTypes.Passes(event, true) {
				takes = append(takes, event)
			}
		}
		if m.SQL != "" || len(takes) != 1 || events[meters[takes[0]].ID] > 1 {
			all[m.ID] = billing.Measure{Skip: fmt.Sprintf("the billable metric %q has SQL, or a metric counts its events together with others", m.Name)}
			continue
		}
		f, is := r.e.catalog.fit(takes[0], "SUM", "LATEST", "COUNT"), func(o api.Metric) bool { return o.ID == m.ID }
		found := billing.Measure{Event: takes[0], Meter: meters[takes[0]].ID, Partial: slices.ContainsFunc(f.partial, is)}
		if !found.Partial && !slices.ContainsFunc(f.whole, is) {
			found.Skip = fmt.Sprintf("the billable metric %q doesn't take the %s of the events' values", m.Name, f.aggregation)
		}
		all[m.ID] = found
	}
	return all, nil
}
