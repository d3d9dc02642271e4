package daemon

import (
	"maps"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/billing/ingest"
)

func TestIngestMetrics(t *testing.T) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(intakeMetrics(func() ingest.Status {
		return ingest.Status{Recorded: 1, Existing: 2, Refused: 3, TurnedAway: 4, Unauthorized: 5, Commits: 6, Held: 7}
	}))
	families, err := registry.Gather()
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			name := strings.TrimPrefix(f.GetName(), "weir_ingest_")
			for _, label := range m.Label {
				name += " " + label.GetValue()
			}
			got[name] = m.Gauge.GetValue() + m.Counter.GetValue()
		}
	}
	want := map[string]float64{"events_total recorded": 1, "events_total existing": 2, "events_total refused": 3,
		"refused_requests_total busy": 4, "refused_requests_total unauthorized": 5, "commits_total": 6, "held_bytes": 7}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("want %v, got %v, %v", want, got, err)
	}
}
