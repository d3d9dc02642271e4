package daemon

import (
	"encoding/json"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// Relays without meters say that usage comes in which nobody counts, as long as no other relay has any.
func TestUncountedUsage(t *testing.T) {
	db := pgtest.Migrated(t)
	var said strings.Builder
	var others []count.Plan
	u := &uncounted{db: relaytest.Pool(t, db), plans: func() []count.Plan { return others }, log: slog.New(slog.NewTextHandler(&said, nil))}
	check := func(when string, want bool) {
		t.Helper()
		if u.look(t.Context()); u.found.Load() != want {
			t.Errorf("%s: found %t", when, !want)
		}
	}
	none, some := count.Plan{Meters: json.RawMessage("[]")}, count.Plan{Meters: json.RawMessage(`[{"meter": "tokens"}]`)}
	others = []count.Plan{none}
	check("no usage", false)
	db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_1', 'tokens', 1)`)
	others = nil
	check("the relays aren't known", false)
	others = []count.Plan{none, some}
	check("another relay counts", false)
	others = []count.Plan{none, none}
	check("no relay counts", true)
	check("still", true)
	if n := strings.Count(said.String(), "no relay counts it"); n != 1 {
		t.Errorf("said %d times:\n%s", n, &said)
	}
}

func TestUsageMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := count.Status{Rows: 2, Items: 3, Held: 4, Open: 5, InDoubt: 6, Took: 7 * time.Second, Drift: true, Differences: make([]count.Difference, 8)}
		registry := prometheus.NewRegistry()
		registry.MustRegister(usageMetrics(func() count.Status { return s }))
		<-time.After(time.Minute)
		want := map[string]float64{"rows_total": 2, "items_total": 3, "held_windows": 4, "open_windows": 5, "items_in_doubt": 6,
			"cut_seconds": 7, "meter_differences": 8, "drift": 1, "failing": 0, "lag_seconds": 60}
		for round := range 3 {
			if s.Known = round < 2; !s.Known {
				want = map[string]float64{"rows_total": 2, "items_total": 3, "cut_seconds": 7, "failing": 1, "lag_seconds": 9}
			}
			families, err := registry.Gather()
			got := map[string]float64{}
			for _, f := range families {
				got[strings.TrimPrefix(f.GetName(), "weir_usage_")] = f.Metric[0].Gauge.GetValue() + f.Metric[0].Counter.GetValue()
			}
			if err != nil || !maps.Equal(got, want) {
				t.Errorf("want %v, got %v, %v", want, got, err)
			}
			s.CountedAt, s.Drift, s.Error = time.Now().Add(-9*time.Second), false, "broken"
			want["lag_seconds"], want["drift"], want["failing"] = 9, 0, 1
		}
	})
}
