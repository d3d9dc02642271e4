package daemon

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func TestDeprecatedMetricsRepeatTheirSuccessors(t *testing.T) {
	attention := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "weir_attention_items"}, []string{"exporter", "state"})
	attention.WithLabelValues("a", "rejected").Set(1)
	attention.WithLabelValues("a", "uncertain").Set(2)
	attention.WithLabelValues("b", "rejected").Set(4)
	queue := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "weir_lane_queue_items"}, []string{"exporter", "kind"})
	queue.WithLabelValues("a", "ready").Set(5)
	queue.WithLabelValues("a", "timer").Set(6)
	rounds := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "weir_reconcile_rounds_total"}, []string{"result"})
	rounds.WithLabelValues("failed").Add(7)
	registry := prometheus.NewRegistry()
	registry.MustRegister(attention, queue, rounds)

	served := httptest.NewRecorder()
	promhttp.HandlerFor(withDeprecatedMetrics(registry.Gather), promhttp.HandlerOpts{}).ServeHTTP(served, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{
		`weir_attention{exporter="a"} 3`, `weir_attention{exporter="b"} 4`, `weir_attention_items{exporter="a",state="rejected"} 1`,
		`weir_lane_ready{exporter="a"} 5`, `weir_lane_later{exporter="a"} 6`,
		"# TYPE weir_reconcile_passes_total counter", `weir_reconcile_passes_total{result="failed"} 7`,
	} {
		if !strings.Contains(served.Body.String(), want+"\n") {
			t.Errorf("no %s in\n%s", want, served.Body)
		}
	}
}
