package trial

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	metronome "github.com/weir-relay/weir/exporter/metronome/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/crash"
)

// metronomeBeside returns the Metronome that goes with Stripe's sandbox: it has the same meters and the same clock.
func metronomeBeside(stripe *sandbox.Sandbox, cfg sandbox.Config, aliases []string) *metronome.Sandbox {
	m := metronome.New(metronome.Config{Aliases: aliases, ProcessingDelay: cfg.ProcessingDelay, Clock: stripe.Now})
	for _, meter := range cfg.Meters {
		metric := metronome.Summing(meter.EventName)
		switch meter.Formula {
		case "last":
			metric.Aggregation = "LATEST"
		case "count":
			metric.Aggregation, metric.Key, metric.Properties = "COUNT", "", nil
		}
		m.AddMetric(metric)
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
