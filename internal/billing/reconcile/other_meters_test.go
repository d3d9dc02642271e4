package reconcile_test

import (
	"net/http/httptest"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	stripe "github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

// A metric that was added after the usage doesn't have it, which is no drift.
func TestYoungerMetric(t *testing.T) {
	r := newRig(t, stripe.Config{})
	metric := sandbox.Summing("tokens")
	metric.ID = "old"
	s := sandbox.New(sandbox.Config{Aliases: []string{"a", "b"}, Metrics: []sandbox.Metric{metric}})
	server := httptest.NewServer(s)
	defer server.Close()
	open := func() *metronome.Exporter {
		settings := metronome.Defaults()
		settings.URL = server.URL
		settings.Mode = "test"
		settings.Token = exporter.NewSecret(sandbox.Token)
		e, err := metronome.New(*settings)
		if err != nil {
			t.Fatal(err)
		}
		return e
	}
	good := r.enqueue(usage{customer: "a", meter: "tokens", value: "700"})
	items := r.claim(good, r.enqueue(usage{customer: "b", meter: "tokens", value: "5"}))
	open().Deliver(t.Context(), items)
	r.accept(items)
	r.lose(usage{customer: "b", meter: "tokens", value: "1"})
	metric.ID = "new"
	s.AddMetric(metric)
	r.config.Records = environment.Of(open()).Records()
	r.round()
	r.round()
	r.states(machine.Confirmed, good)
	wantDrift(t, r.drift(), "weir", "6", "5")
}
