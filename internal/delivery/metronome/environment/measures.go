package environment

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/delivery/metronome/api"
)

// Measure is what a billable metric makes of weir's events.
type Measure struct {
	Event   string // their type; "" if the metric has several
	Meter   string // the id of that type's lane.Meter
	Partial bool   // it counts only the events with certain properties
	Skip    string // why its lines can't be compared, or ""
}

// Measures returns what each billable metric measures, by its id.
func (r Records) Measures(ctx context.Context) (map[string]Measure, error) {
	meters, err := r.MetersByEvent(api.Metered(ctx, func() error { return nil })) // the lane keeps the list anyway
	if err != nil {
		return nil, err
	}
	events := map[string]int{} // how many a meter's id stands for
	for _, m := range meters {
		events[m.ID]++
	}
	all := map[string]Measure{}
	for _, m := range r.e.catalog.list() {
		var takes []string
		for event := range meters {
			if m.EventTypes.Passes(event, true) {
				takes = append(takes, event)
			}
		}
		if m.SQL != "" || len(takes) != 1 || events[meters[takes[0]].ID] > 1 {
			all[m.ID] = Measure{Skip: fmt.Sprintf("the billable metric %q is defined in SQL, or its event type is counted "+
				"together with other event types", m.Name)}
			continue
		}
		f, is := r.e.catalog.fit(takes[0], "SUM", "LATEST", "COUNT"), func(o api.Metric) bool { return o.ID == m.ID }
		found := Measure{Event: takes[0], Meter: meters[takes[0]].ID, Partial: slices.ContainsFunc(f.partial, is)}
		if !found.Partial && !slices.ContainsFunc(f.whole, is) {
			found.Skip = fmt.Sprintf("the billable metric %q doesn't take the %s of the events' values", m.Name, f.aggregation)
		}
		all[m.ID] = found
	}
	return all, nil
}
