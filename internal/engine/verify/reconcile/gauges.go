package reconcile

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/rounds"
)

// updateGauges sets the gauges, whether this relay ran the round or another did. If it can't read them, it removes them.
func (r *Reconciler) updateGauges(ctx context.Context) error {
	m, lane := r.metrics.all, r.config.Exporter
	var unreadable int64
	all, err := CountUnresolved(ctx, r.config.DB)
	if err == nil {
		unreadable, err = fetch.Value[int64](ctx, r.config.DB, "count unreadable items",
			`SELECT coalesce(sum(cardinality(items)), 0)::bigint FROM `+rounds.UnreadableSQL, lane, r.config.Records.Mode())
	}
	if err != nil {
		for _, gauge := range []*prometheus.GaugeVec{m.drift, m.reportedFailures, m.unreadable} {
			gauge.DeletePartialMatch(prometheus.Labels{"exporter": lane})
		}
		return err
	}
	r.updateWatchGauges(ctx)
	open := all[lane]
	r.unresolved.Store(open.ProviderHasMore+open.WeirHasMore+open.Unclear+open.ReportedFailures+unreadable > 0)
	m.drift.WithLabelValues(lane, "provider").Set(float64(open.ProviderHasMore))
	m.drift.WithLabelValues(lane, "weir").Set(float64(open.WeirHasMore))
	m.drift.WithLabelValues(lane, "unclear").Set(float64(open.Unclear))
	m.reportedFailures.WithLabelValues(lane).Set(float64(open.ReportedFailures))
	m.unreadable.WithLabelValues(lane).Set(float64(unreadable))
	return nil
}

// updateWatchGauges sets the gauges around cutovers, in a lane that has had any.
func (r *Reconciler) updateWatchGauges(ctx context.Context) {
	all, _ := ReadWatches(ctx, r.config.DB) // the gauges keep their values, and weir doctor says what can't be read
	for _, w := range all {
		if w.Lane == r.config.Exporter {
			for finding, n := range map[string]int{"doubled_hours": int(w.Doubled), "differing_series": len(w.Differ), "unlike_databases": len(w.Unlike), "unseen_series": w.Series - w.Seen} {
				r.metrics.all.cutovers.WithLabelValues(w.Lane, finding).Set(float64(n))
			}
		}
	}
}
