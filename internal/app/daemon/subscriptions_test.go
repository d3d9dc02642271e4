package daemon

import (
	"log/slog"
	"maps"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
	"github.com/weir-relay/weir/internal/delivery/subscription"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// A relay says what is wrong with each subscription, also with one that it doesn't follow.
func TestSubscriptionGauges(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
CREATE TABLE public.t (id int, weir_good xid8 UNIQUE DEFAULT pg_current_xact_id());
CREATE VIEW weir.subscription_good AS
SELECT id AS key, weir_good AS xact, '' AS tenant_key, 'r' AS subject_ref, 'test' AS mode, '1' AS mapping_version, '{}'::jsonb AS payload FROM public.t;
CREATE VIEW weir.subscription_lost AS SELECT;
SELECT weir.subscribe('good'), weir.subscribe('lost');
INSERT INTO public.t VALUES (1)`)
	var said strings.Builder
	s := newSubscriptions(outboxtable.Settings{"good": {}, "unknown": {}}, relaytest.Pool(t, db), slog.New(slog.NewTextHandler(&said, nil)))
	for name, f := range s.followers {
		if err := f.Drain(t.Context()); (err == nil) != (name == "good") {
			t.Errorf("%s: %v", name, err)
		}
		s.look(t.Context())
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(metric.Scraped(s.scrape))
	families, err := registry.Gather()
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			if m.Gauge != nil {
				got[strings.TrimPrefix(f.GetName(), "weir_subscription_")+" "+m.Label[0].GetValue()] = m.Gauge.GetValue()
			}
		}
	}
	if want := (map[string]float64{"failing good": 0, "failing lost": 1, "failing unknown": 1, "held_rows good": 1, "held_rows lost": 0}); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	if own := s.problems(); len(own) != 1 || !own[0].Is(subscription.Failing) || !own[0].Pages() ||
		!strings.Contains(own[0].Text, "unknown") {
		t.Errorf("want a page for the subscription that no inspection can find, got %v", own)
	}
	for _, name := range []string{"good", "lost", "unknown"} {
		if strings.Count(said.String(), "subscription="+name) != 1 {
			t.Errorf("want one line about %s:\n%s", name, &said)
		}
	}
}
