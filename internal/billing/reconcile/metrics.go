package reconcile

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// NewMetrics creates the metrics and registers them.
func NewMetrics(reg prometheus.Registerer) (*Metrics, error) {
	var set metric.Set
	m := lane.NewMetrics(&set)
	if err := set.Register(reg); err != nil {
		return nil, fmt.Errorf("reconcile: register metrics: %w", err)
	}
	return m, nil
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
func CountUnresolved(ctx context.Context, db fetch.DB) (map[string]Unresolved, error) {
	rows := fetch.Rows(ctx, db, "count drifts", compare.UnresolvedSQL)
	out := map[string]Unresolved{}
	var lane string
	var o Unresolved
	return out, rows.Each([]any{&lane, &o.ProviderHasMore, &o.WeirHasMore, &o.Unclear, &o.ReportedFailures}, func() error {
		out[lane] = o
		return nil
	})
}
