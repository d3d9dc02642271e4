package daemon

import (
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

func TestUnknownUsageIsNoZeroInTheMetrics(t *testing.T) {
	usage := func(amounts ...string) unbilled.Usage {
		var parts []unbilled.Part
		for _, amount := range amounts {
			parts = append(parts, unbilled.Part{Meter: "m", Tenant: amount, Quantity: unbilled.QuantityOf(amount)})
		}
		return unbilled.Add(parts)
	}
	for name, c := range map[string]struct {
		usage unbilled.Usage
		want  map[string]float64
	}{
		"unread":  {},
		"none":    {usage: usage(), want: map[string]float64{"meters": 0}},
		"unknown": {usage: usage(""), want: map[string]float64{"meters": 1, "unknown": 1}},
		"known":   {usage: usage("70", "36", "-5"), want: map[string]float64{"meters": 1, "unknown": 0, "usage": 106, "refunds": 5}},
	} {
		registry := prometheus.NewRegistry()
		registry.MustRegister(metric.Scraped(func(s metric.Scrape) { scrapeUnbilled(s, c.usage) }))
		families, err := registry.Gather()
		got := map[string]float64{}
		for _, f := range families {
			got[f.GetName()[len("weir_unbilled_"):]] = f.GetMetric()[0].GetGauge().GetValue()
		}
		if err != nil || !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, c.want)
		}
	}
}
