package daemon

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/weir-relay/weir/internal/base/deprecated"
	"github.com/weir-relay/weir/relay"
)

// droppedLabels has the deprecated metrics that lack one label of their successors. They have the series with one value
// of that label, or without a value, their sum.
var droppedLabels = map[string]struct{ label, value string }{
	"weir_attention":  {"state", ""},
	"weir_lane_later": {"kind", "timer"},
	"weir_lane_ready": {"kind", "ready"},
}

// deprecatedMetrics has the metrics of release 77ac999 that have another name, with that name.
var deprecatedMetrics = map[string]string{
	"weir_attention":                  "weir_attention_items",
	"weir_lane_later":                 "weir_lane_queue_items",
	"weir_lane_ready":                 "weir_lane_queue_items",
	"weir_lane_held":                  "weir_lane_claimed_items",
	"weir_lane_sweeping":              "weir_lane_sweep_pending",
	"weir_lane_window":                "weir_lane_concurrency_limit",
	"weir_oldest_pending_age_seconds": "weir_oldest_open_age_seconds",
	"weir_reconcile_confirmed_total":  "weir_reconcile_confirmed_items_total",
	"weir_reconcile_drift":            "weir_reconcile_drift_hours",
	"weir_reconcile_passes_total":     "weir_reconcile_rounds_total",
	"weir_reconcile_reads_total":      "weir_reconcile_requests_total",
	"weir_reconcile_suspects":         "weir_reconcile_reported_failures",
	"weir_reconcile_unreadable":       "weir_reconcile_unreadable_items",
	"weir_settled_total":              "weir_settled_items_total",
	"weir_stripe_findings":            "weir_stripe_account_issues",
	"weir_stripe_mode_mismatch_total": "weir_stripe_mode_mismatches_total",
	"weir_wakes_unseen_total":         "weir_wakes_missed_total",
}

// withDeprecatedMetrics repeats the gathered metrics under the deprecated names.
func withDeprecatedMetrics(gather prometheus.GathererFunc) prometheus.GathererFunc {
	return func() ([]*dto.MetricFamily, error) {
		families, err := gather()
		for name, successor := range deprecatedMetrics {
			i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == successor })
			if i < 0 {
				continue
			}
			series := families[i].Metric
			if dropped, ok := droppedLabels[name]; ok {
				series = withoutLabel(series, dropped.label, dropped.value)
			}
			if len(series) > 0 {
				families = append(families, &dto.MetricFamily{Name: &name, Help: new("Deprecated: use " + successor + "."), Type: families[i].Type, Metric: series})
			}
		}
		slices.SortFunc(families, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
		return families, err
	}
}

// withoutLabel sums gauges over a label. If value isn't "", only the gauges with that value count.
func withoutLabel(gauges []*dto.Metric, label, value string) (sums []*dto.Metric) {
	totals := map[string]*float64{} // by the other labels
	for _, m := range gauges {
		at := slices.IndexFunc(m.Label, func(l *dto.LabelPair) bool { return l.GetName() == label })
		if at < 0 || value != "" && m.Label[at].GetValue() != value {
			continue
		}
		others := slices.Delete(slices.Clone(m.Label), at, at+1)
		key := fmt.Sprint(others)
		if totals[key] == nil {
			totals[key] = new(0.0)
			sums = append(sums, &dto.Metric{Label: others, Gauge: &dto.Gauge{Value: totals[key]}})
		}
		*totals[key] += m.Gauge.GetValue()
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
