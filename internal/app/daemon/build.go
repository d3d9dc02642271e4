package daemon

import (
	"runtime"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/migrations"
)

// buildInfo returns the metric that says what weir version says.
func buildInfo(version, revision string) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "weir", Subsystem: "build", Name: "info",
		Help: "Always 1. The labels name this program's version, and the latest migration that it contains.",
		ConstLabels: prometheus.Labels{
			"version": version, "revision": revision, "goversion": runtime.Version(), "migrations": strconv.FormatInt(migrations.Latest(), 10),
		},
	}, func() float64 { return 1 })
}
