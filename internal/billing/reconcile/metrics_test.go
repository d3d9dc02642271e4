package reconcile_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

func TestMetricValues(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	counters := map[string]float64{"confirmed_items_total": 0, "requests_total": 0, "rounds_total done": 0, "rounds_total failed": 0}
	check := func(when string, gauges map[string]float64) {
		t.Helper()
		families, err := r.registry.Gather()
		got, want := map[string]float64{}, maps.Clone(counters)
		for _, f := range families {
			for _, m := range f.Metric {
				name := strings.TrimPrefix(f.GetName(), "weir_reconcile_")
				for _, label := range m.Label[1:] {
					name += " " + label.GetValue()
				}
				got[name] = m.Gauge.GetValue() + m.Counter.GetValue()
			}
		}
		if maps.Copy(want, gauges); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: want %v, got %v, %v", when, want, got, err)
		}
	}
	r.config.Interval = 24 * time.Hour
	c := r.reconciler()
	check("nothing is read yet", nil)

	r.send(usage{"cus_1", "tokens", "5", minute}, usage{"cus_1", "tokens", "6", minute}, usage{"cus_1", "tokens", "7", minute})
	r.lose(usage{"cus_2", "tokens", "3", minute})
	r.roundWith(c)
	counters["confirmed_items_total"], counters["requests_total"], counters["rounds_total done"] = 3, 2, 1
	gauges := map[string]float64{"drift_hours weir": 1, "drift_hours provider": 0, "drift_hours unclear": 0, "reported_failures": 0, "unreadable_items": 0}
	check("after a round", gauges)

	r.db.Exec(t, `ALTER TABLE weir.awaiting RENAME TO gone; UPDATE weir.reconcilers SET next_pass_at = clock_timestamp()`)
	if _, err := c.RunIfDue(t.Context()); err == nil {
		t.Fatal("want the round to fail")
	}
	counters["rounds_total failed"] = 1
	check("the tables can't be read", nil)

	r.db.Exec(t, `ALTER TABLE weir.gone RENAME TO awaiting`)
	r.db.Exec(t, `INSERT INTO weir.suspects (exporter, event_id, code, detail, events) VALUES ('stripe', 'evt_1', 'c', 'd', 1)`)
	if _, err := c.RunIfDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	gauges["reported_failures"] = 1
	check("another relay has the turn", gauges)
}
