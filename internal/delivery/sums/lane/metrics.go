package lane

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/metric"
)

// Metrics holds the metrics of the reconcilers of all lanes. Create one, and share it between the Reconcilers.
type Metrics struct {
	Drift            *prometheus.GaugeVec   // exporter, side
	ReportedFailures *prometheus.GaugeVec   // exporter
	Unreadable       *prometheus.GaugeVec   // exporter
	Cutovers         *prometheus.GaugeVec   // exporter, finding
	confirmed        *prometheus.CounterVec // exporter
	requests         *prometheus.CounterVec // exporter
	rounds           *prometheus.CounterVec // exporter, result
}

// NewMetrics adds the metrics to a set.
func NewMetrics(set *metric.Set) *Metrics {
	return &Metrics{
		Drift:            set.Gauge("reconcile_drift_hours", "Hours of a customer's usage on a meter in which the provider's sum differs from weir's, by exporter and by the side that has more: provider, weir, or unclear.", "exporter", "side"),
		ReportedFailures: set.Gauge("reconcile_reported_failures", "Failures that the provider has reported and that aren't resolved yet, by exporter.", "exporter"),
		Unreadable:       set.Gauge("reconcile_unreadable_items", "Accepted items that can't be confirmed because the lane's current configuration would not send them, by exporter.", "exporter"),
		Cutovers: set.Gauge("reconcile_cutover_findings", "Findings about meters that weir takes over from another job, "+
			"by exporter and finding: doubled_hours (the other job still reports after the cutover), differing_series (in "+
			"shadow mode, weir's count differs from the provider's; up to 20), unlike_databases (databases whose cutover times "+
			"differ from the first database's), unseen_series (not compared yet).", "exporter", "finding"),
		confirmed: set.Counter("reconcile_confirmed_items_total", "Items confirmed by the provider's sums, by exporter.", "exporter"),
		requests:  set.Counter("reconcile_requests_total", "Requests to the provider for its sums of usage, by exporter.", "exporter"),
		rounds:    set.Counter("reconcile_rounds_total", "Rounds of reconciliation, by exporter and result: done, failed.", "exporter", "result"),
	}
}

// Counters are those of one lane.
type Counters struct {
	Confirmed, Requests prometheus.Counter
	Done, Failed        prometheus.Counter // rounds
}

func (m *Metrics) of(exporter string) Counters {
	return Counters{
		Confirmed: m.confirmed.WithLabelValues(exporter),
		Requests:  m.requests.WithLabelValues(exporter),
		Done:      m.rounds.WithLabelValues(exporter, "done"),
		Failed:    m.rounds.WithLabelValues(exporter, "failed"),
	}
}
