package reconcile

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/metric"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/compare"
)

// Metrics holds the metrics of the reconcilers of all lanes. Create one, and share it between the Reconcilers.
type Metrics struct {
	drift            *prometheus.GaugeVec   // exporter, side
	reportedFailures *prometheus.GaugeVec   // exporter
	unreadable       *prometheus.GaugeVec   // exporter
	cutovers         *prometheus.GaugeVec   // exporter, finding
	confirmed        *prometheus.CounterVec // exporter
	requests         *prometheus.CounterVec // exporter
	rounds           *prometheus.CounterVec // exporter, result
}

// NewMetrics creates the metrics and registers them.
func NewMetrics(reg prometheus.Registerer) (*Metrics, error) {
	var set metric.Set
	m := newMetrics(&set)
	if err := set.Register(reg); err != nil {
		return nil, fmt.Errorf("reconcile: register metrics: %w", err)
	}
	return m, nil
}

func newMetrics(set *metric.Set) *Metrics {
	return &Metrics{
		drift:            set.Gauge("reconcile_drift_hours", "Hours of a customer's usage on a meter in which the provider's sum differs from weir's, by exporter and by the side that has more: provider, weir, or unclear.", "exporter", "side"),
		reportedFailures: set.Gauge("reconcile_reported_failures", "Failures that the provider has reported and that aren't resolved yet, by exporter.", "exporter"),
		unreadable:       set.Gauge("reconcile_unreadable_items", "Accepted items that can't be confirmed because the lane's current configuration would not send them, by exporter.", "exporter"),
		cutovers:         set.Gauge("reconcile_cutover_findings", "What the comparison with other reporters has found, by exporter and finding: doubled_hours (another job reports after a cutover), differing_series (in shadow mode, up to 20), unlike_databases (with other cutovers than the first), unseen_series (not sampled yet).", "exporter", "finding"),
		confirmed:        set.Counter("reconcile_confirmed_items_total", "Items confirmed by the provider's sums, by exporter.", "exporter"),
		requests:         set.Counter("reconcile_requests_total", "Requests to the provider for its sums of usage, by exporter.", "exporter"),
		rounds:           set.Counter("reconcile_rounds_total", "Rounds of reconciliation, by exporter and result: done, failed.", "exporter", "result"),
	}
}

type laneMetrics struct {
	all                               *Metrics
	confirmed, requests, done, failed prometheus.Counter
}

func (m *Metrics) lane(exporter string) laneMetrics {
	return laneMetrics{
		all:       m,
		confirmed: m.confirmed.WithLabelValues(exporter),
		requests:  m.requests.WithLabelValues(exporter),
		done:      m.rounds.WithLabelValues(exporter, "done"),
		failed:    m.rounds.WithLabelValues(exporter, "failed"),
	}
}

// Unresolved counts what is unresolved in a lane.
type Unresolved struct {
	ProviderHasMore  int64 `json:"provider_has_more"` // buckets
	WeirHasMore      int64 `json:"weir_has_more"`     // buckets
	Unclear          int64 `json:"unclear"`           // buckets
	ReportedFailures int64 `json:"reported_failures"`
}

// CountUnresolved counts what Drifts and ReportedFailures list, by lane, including lanes that are no longer configured.
// Lanes without anything unresolved are missing.
func CountUnresolved(ctx context.Context, db DB) (map[string]Unresolved, error) {
	return countUnresolved(ctx, db)
}

func countUnresolved(ctx context.Context, db fetch.DB) (map[string]Unresolved, error) {
	rows := fetch.Rows(ctx, db, "count drifts", compare.UnresolvedSQL)
	out := map[string]Unresolved{}
	var lane string
	var o Unresolved
	return out, rows.Each([]any{&lane, &o.ProviderHasMore, &o.WeirHasMore, &o.Unclear, &o.ReportedFailures}, func() error {
		out[lane] = o
		return nil
	})
}
