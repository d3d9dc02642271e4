package reconcile

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/reporters"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/rounds"
)

// updateGauges sets the gauges, whether this relay ran the round or another did. If it can't read them, it removes them.
func (r *Reconciler) updateGauges(ctx context.Context) error {
	m, lane := r.lane.Config.Metrics, r.lane.Config.Exporter
	var unreadable int64
	all, err := CountUnresolved(ctx, r.lane.Config.DB)
	if err == nil {
		unreadable, err = fetch.Value[int64](ctx, r.lane.Config.DB, "count unreadable items",
			`SELECT coalesce(sum(cardinality(items)), 0)::bigint FROM `+rounds.UnreadableSQL, lane, r.lane.Config.Records.Mode())
	}
	if err != nil {
		for _, gauge := range []*prometheus.GaugeVec{m.Drift, m.ReportedFailures, m.Unreadable} {
			gauge.DeletePartialMatch(prometheus.Labels{"exporter": lane})
		}
		return err
	}
	r.updateWatchGauges(ctx)
	open := all[lane]
	r.unresolved.Store(open.ProviderHasMore+open.WeirHasMore+open.Unclear+open.ReportedFailures+unreadable > 0)
	m.Drift.WithLabelValues(lane, "provider").Set(float64(open.ProviderHasMore))
	m.Drift.WithLabelValues(lane, "weir").Set(float64(open.WeirHasMore))
	m.Drift.WithLabelValues(lane, "unclear").Set(float64(open.Unclear))
	m.ReportedFailures.WithLabelValues(lane).Set(float64(open.ReportedFailures))
	m.Unreadable.WithLabelValues(lane).Set(float64(unreadable))
	return nil
}

// updateWatchGauges sets the gauges around cutovers, in a lane that has had any.
func (r *Reconciler) updateWatchGauges(ctx context.Context) {
	all, _ := reporters.ReadWatches(ctx, r.lane.Config.DB) // the gauges keep their values, and weir doctor says what can't be read
	for _, w := range all {
		if w.Lane == r.lane.Config.Exporter {
			for finding, n := range map[string]int{"doubled_hours": int(w.Doubled), "differing_series": len(w.Differ), "unlike_databases": len(w.Unlike), "unseen_series": w.Series - w.Seen} {
				r.lane.Config.Metrics.Cutovers.WithLabelValues(w.Lane, finding).Set(float64(n))
			}
		}
	}
}
