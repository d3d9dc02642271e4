package sandbox

import (
	"cmp"
	"net/http"
	"time"
)

// New returns a Sandbox without events.
func New(cfg Config) *Sandbox {
	cfg.PageSize, cfg.SearchesPerMinute = cmp.Or(cfg.PageSize, 100), cmp.Or(cfg.SearchesPerMinute, 10)
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	s := &Sandbox{cfg: cfg, mux: http.NewServeMux(), counted: map[string]int{}, refusals: map[string]int{}, requests: map[string]int{}}
	for _, alias := range cfg.Aliases {
		s.AddCustomer(Customer{Name: alias, Aliases: []string{alias}})
	}
	for _, m := range cfg.Metrics {
		s.AddMetric(m)
	}
	s.Handle("/", func(*http.Request) (any, error) { return nil, Errorf(http.StatusNotFound, "Not Found") })
	s.Handle(Ingest, s.ingest)
	s.Handle(Search, s.search)
	s.Handle(Sums, s.sums)
	s.Handle(ListCustomers, s.listCustomers)
	s.Handle(ListMetrics, s.listMetrics)
	s.Handle("POST /v1/customers", s.createCustomer)
	s.Handle("POST /v1/billable-metrics/create", s.createMetric)
	s.handleBilling()
	return s
}

// The patterns of the endpoints that weir calls, for Refuse and Requests.
const (
	Ingest        = "POST /v1/ingest"
	Search        = "POST /v1/events/search"
	Sums          = "POST /v1/usage"
	ListCustomers = "GET /v1/customers"
	ListMetrics   = "GET /v1/billable-metrics"
)
