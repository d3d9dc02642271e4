package trial

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/crash"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// metronomeBeside returns the Metronome that goes with Stripe's sandbox: it has the same meters and the same clock.
func metronomeBeside(stripe *sandbox.Sandbox, cfg sandbox.Config, aliases []string) *metronome.Sandbox {
	m := metronome.New(metronome.Config{Aliases: aliases, ProcessingDelay: cfg.ProcessingDelay, Clock: stripe.Now})
	const card = "subscribed"
	since := stripe.Now().Add(-24 * time.Hour).Truncate(time.Hour)
	for _, meter := range cfg.Meters {
		metric := metronome.Summing(meter.EventName)
		switch meter.Formula {
		case "last":
			metric.Aggregation = "LATEST"
		case "count":
			metric.Aggregation, metric.Key, metric.Properties = "COUNT", "", nil
		}
		id := m.AddMetric(metric)
		if len(cfg.Subscribed) > 0 {
			product := m.AddProduct(metronome.Product{Name: meter.EventName, Metric: id})
			m.AddRate(metronome.Rate{Card: card, Product: product, From: since, Entitled: true, Price: 1})
		}
	}
	for _, alias := range slices.Compact(slices.Sorted(slices.Values(cfg.Subscribed))) {
		customer, known := m.Customer(alias)
		if !known {
			customer.ID = m.AddCustomer(metronome.Customer{Name: alias, Aliases: []string{alias}})
		}
		schedule := metronome.Schedule{Day: "CONTRACT_START"}
		m.AddContract(metronome.Contract{Customer: customer.ID, Card: card, From: since, Schedule: schedule})
	}
	return m
}

// serveSandboxes serves both providers on one listener until ctx ends. They have paths in common, so the token decides.
func serveSandboxes(ctx context.Context, l net.Listener, stripe *sandbox.Sandbox, m *metronome.Sandbox) error {
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet && r.URL.Path == "/_sandbox/metronome":
			w.Header().Set("Content-Type", "application/x-ndjson")
			for _, e := range m.Ledger() {
				json.NewEncoder(w).Encode(e) //nolint:errcheck // the reader has gone
			}
		case r.Method == http.MethodPost && r.URL.Path == "/_sandbox/close":
			closes := m.Closes()
			stripe.ClosePeriod()
			stripe.Advance(max(closes.Sub(stripe.Now()), 0))
			clock := r.Clone(r.Context())
			clock.Method = http.MethodGet
			clock.URL.Path = "/_sandbox/clock"
			stripe.Handler().ServeHTTP(w, clock)
		case r.Header.Get("Authorization") == "Bearer "+metronome.Token:
			m.ServeHTTP(w, r)
		default:
			stripe.Handler().ServeHTTP(w, r)
		}
	})}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	crash.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			stop(fmt.Errorf("serve: %w", err))
		}
	})
	defer server.Close()
	defer stripe.Close()
	return stripe.Run(ctx)
}
