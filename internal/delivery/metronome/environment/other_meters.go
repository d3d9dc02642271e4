package environment

import (
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// OtherMeters returns the billable metrics that fit an event besides those of MeterFor. A metric counts only the events
// that arrive after it was created, and Metronome doesn't say when that was.
func (r Records) OtherMeters(event string) (others []lane.Meter) {
	f := r.e.catalog.fit(event, "SUM", "LATEST", "COUNT")
	first := f.meter()
	add := func(some fit) {
		if m := some.meter(); m.ID != "" && m.ID != first.ID && m.Formula == first.Formula {
			others = append(others, m)
		}
	}
	for i := range f.whole {
		add(fit{aggregation: f.aggregation, whole: f.whole[i : i+1]})
	}
	add(fit{aggregation: f.aggregation, partial: f.partial})
	return others
}
