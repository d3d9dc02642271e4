// Package metric declares Prometheus metrics. It puts weir_ before each name.
package metric

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

const prefix = "weir_"

// Set gathers metrics that are registered together.
type Set []prometheus.Collector

// Add adds a collector.
func (s *Set) Add(c prometheus.Collector) { *s = append(*s, c) }

// Gauge adds a gauge.
func (s *Set) Gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	gauge := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: prefix + name, Help: help}, labels)
	s.Add(gauge)
	return gauge
}

// Counter adds a counter.
func (s *Set) Counter(name, help string, labels ...string) *prometheus.CounterVec {
	counter := prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + name, Help: help}, labels)
	s.Add(counter)
	return counter
}

// Register registers all metrics of the set.
func (s Set) Register(with prometheus.Registerer) error {
	for _, c := range s {
		if err := with.Register(c); err != nil {
			return err
		}
	}
	return nil
}

// Scraped is a collector of metrics that are computed at each scrape. It is also called when it is registered, and must
// declare the same metrics at every call.
type Scraped func(Scrape)

// Describe implements prometheus.Collector.
func (f Scraped) Describe(to chan<- *prometheus.Desc) { f(Scrape{names: to}) }

// Collect implements prometheus.Collector.
func (f Scraped) Collect(to chan<- prometheus.Metric) { f(Scrape{values: to}) }

// Scrape takes the metrics of one call of a Scraped. Names that end in _total are counters, and all others gauges.
type Scrape struct {
	names  chan<- *prometheus.Desc
	values chan<- prometheus.Metric
}

// Series declares a metric, and returns the function that adds a series to it.
func (s Scrape) Series(name, help string, labels ...string) func(value float64, labels ...string) {
	desc := prometheus.NewDesc(prefix+name, help, labels, nil)
	if s.names != nil {
		s.names <- desc
	}
	kind := prometheus.GaugeValue
	if strings.HasSuffix(name, "_total") {
		kind = prometheus.CounterValue
	}
	return func(value float64, labels ...string) {
		if s.values != nil {
			s.values <- prometheus.MustNewConstMetric(desc, kind, value, labels...)
		}
	}
}

// Value declares a metric without labels, and gives its value.
func (s Scrape) Value(name string, value float64, help string) { s.Series(name, help)(value) }

// If returns a scrape whose metrics are absent unless their values are known.
func (s Scrape) If(known bool) Scrape {
	if !known {
		s.values = nil
	}
	return s
}

// Flag returns 1 or 0.
func Flag(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
