package daemon

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/weir-relay/weir/internal/base/deprecated"
	"github.com/weir-relay/weir/relay"
)

// deprecatedMetrics has the metrics of release 77ac999 that have another name. A deprecated metric may lack one label of
// its successor: it then has the series with one value of that label, or without a value, their sum.
var deprecatedMetrics = []struct{ name, from, label, value string }{
	{"weir_attention", "weir_attention_items", "state", ""},
	{"weir_lane_later", "weir_lane_queue_items", "kind", "timer"},
	{"weir_lane_ready", "weir_lane_queue_items", "kind", "ready"},
	{name: "weir_lane_held", from: "weir_lane_claimed_items"},
	{name: "weir_lane_sweeping", from: "weir_lane_sweep_pending"},
	{name: "weir_lane_window", from: "weir_lane_concurrency_limit"},
	{name: "weir_oldest_pending_age_seconds", from: "weir_oldest_open_age_seconds"},
	{name: "weir_reconcile_confirmed_total", from: "weir_reconcile_confirmed_items_total"},
	{name: "weir_reconcile_drift", from: "weir_reconcile_drift_hours"},
	{name: "weir_reconcile_passes_total", from: "weir_reconcile_rounds_total"},
	{name: "weir_reconcile_reads_total", from: "weir_reconcile_requests_total"},
	{name: "weir_reconcile_suspects", from: "weir_reconcile_reported_failures"},
	{name: "weir_reconcile_unreadable", from: "weir_reconcile_unreadable_items"},
	{name: "weir_settled_total", from: "weir_settled_items_total"},
	{name: "weir_stripe_findings", from: "weir_stripe_account_issues"},
	{name: "weir_stripe_mode_mismatch_total", from: "weir_stripe_mode_mismatches_total"},
	{name: "weir_wakes_unseen_total", from: "weir_wakes_missed_total"},
}

// withDeprecatedMetrics repeats what g gathers under the deprecated names.
func withDeprecatedMetrics(g prometheus.Gatherer) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := g.Gather()
		for _, old := range deprecatedMetrics {
			i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == old.from })
			if i < 0 {
				continue
			}
			series := families[i].Metric
			if old.label != "" {
				series = withoutLabel(series, old.label, old.value)
			}
			if len(series) > 0 {
				families = append(families, &dto.MetricFamily{Name: &old.name, Help: new("Deprecated: use " + old.from + "."), Type: families[i].Type, Metric: series})
			}
		}
		slices.SortFunc(families, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
		return families, err
	})
}

// withoutLabel sums gauges over a label. If value isn't "", only the gauges with that value count.
func withoutLabel(gauges []*dto.Metric, label, value string) (sums []*dto.Metric) {
	for _, m := range gauges {
		at := slices.IndexFunc(m.Label, func(l *dto.LabelPair) bool { return l.GetName() == label })
		if at < 0 || value != "" && m.Label[at].GetValue() != value {
			continue
		}
		others := slices.Delete(slices.Clone(m.Label), at, at+1)
		i := slices.IndexFunc(sums, func(sum *dto.Metric) bool {
			return slices.EqualFunc(sum.Label, others, func(a, b *dto.LabelPair) bool { return a.GetValue() == b.GetValue() })
		})
		if i < 0 {
			i, sums = len(sums), append(sums, &dto.Metric{Label: others, Gauge: &dto.Gauge{Value: new(0.0)}})
		}
		*sums[i].Gauge.Value += m.Gauge.GetValue()
	}
	return sums
}

// servedStatus is a relay's status with the deprecated fields.
type servedStatus relay.Status

func (s servedStatus) MarshalJSON() ([]byte, error) {
	text, err := json.Marshal(relay.Status(s))
	if s.Checkpoint != nil && err == nil {
		var source []byte
		source, err = json.Marshal(s.Checkpoint.Source)
		text = deprecated.Add(text, "checkpoint", "Source", func(map[string]json.RawMessage) json.RawMessage { return source })
	}
	return deprecated.Fields("GET /status", text), err
}
