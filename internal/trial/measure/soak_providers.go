package measure

import (
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/localhttp"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// usageProvider is the sandbox to which a soak sends raw usage.
type usageProvider interface {
	// lane returns the settings of a live lane to it, with the default limits.
	lane() string
	// billed returns the events that it would bill, in any order.
	billed() ([]receivedUsage, error)
	// Down makes it break each new request's connection, or ends that.
	Down(down bool)
}

// receivedUsage is the quantity of one item, and when it had come so far.
type receivedUsage struct {
	customer string
	quantity int64
	at       time.Time
}

func (r *Rig) serveUsageProvider(o SoakOptions) usageProvider {
	if o.Provider == "metronome" {
		return r.serveMetronome(o.Latency, o.Customers)
	}
	return r.serveLiveStripe(o)
}

// liveStripe is a sandbox with Stripe's limits, for outbox rows or as a usageProvider.
type liveStripe struct {
	*Provider
	stream bool // the lane has stream: true
}

func (r *Rig) serveLiveStripe(o SoakOptions) liveStripe {
	p := serveWith(sandbox.Config{
		Limits:       sandbox.StripeLimits(),
		Concurrency:  sandbox.ConcurrencyRateLimited,
		ResponseTime: o.Latency,
		Behaviour:    sandbox.Behaviour{SeparateRoutes: true},
	})
	r.DeferFunc(p.Close)
	return liveStripe{Provider: p, stream: o.Stream}
}

func (s liveStripe) lane() string {
	lane := fmt.Sprintf("type: stripe\nstripe:\n  key: %s\n  url: http://%s\n  stream_url: http://%[2]s", liveKey, s.Address)
	if s.stream {
		lane += "\n  stream: true"
	}
	return lane
}

func (s liveStripe) billed() ([]receivedUsage, error) {
	var all []receivedUsage
	for entry := range s.Entries() {
		for range entry.Billed {
			quantity, err := strconv.ParseInt(entry.Value, 10, 64)
			if err != nil {
				return nil, fmt.Errorf("the value of event %s: %w", entry.Identifier, err)
			}
			all = append(all, receivedUsage{customer: entry.Customer, quantity: quantity, at: entry.AcceptedAt})
		}
	}
	return all, nil
}

// metronomeUsage is Metronome's sandbox as a usageProvider.
type metronomeUsage struct {
	sandbox *metronome.Sandbox
	server  *localhttp.Server
	latency time.Duration
	down    atomic.Bool
}

func (r *Rig) serveMetronome(latency time.Duration, customers int) *metronomeUsage {
	config := metronome.Config{Metrics: []metronome.Metric{metronome.Summing("requests")}}
	for i := range customers {
		config.Aliases = append(config.Aliases, customerName(i))
	}
	m := &metronomeUsage{sandbox: metronome.New(config), latency: latency}
	m.server = localhttp.Serve(http.HandlerFunc(m.respond))
	r.DeferFunc(m.server.Close)
	return m
}

// respond lets the sandbox take a request at once, and holds back the response. So a relay that is killed meanwhile
// doesn't know of events that count.
func (m *metronomeUsage) respond(w http.ResponseWriter, r *http.Request) {
	if m.down.Load() {
		panic(http.ErrAbortHandler) // net/http's way to break the connection
	}
	response := localhttp.Record(m.sandbox, r)
	if err := wait.For(r.Context(), m.latency); err != nil {
		return
	}
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	w.Write(response.Body.Bytes()) //nolint:errcheck // the reader has gone
}

func (m *metronomeUsage) lane() string {
	return fmt.Sprintf("type: metronome\nmetronome: {token: %s, url: %q, mode: live}", metronome.Token, m.server.URL)
}

func (m *metronomeUsage) billed() ([]receivedUsage, error) {
	var all []receivedUsage
	for _, event := range m.sandbox.Ledger() {
		quantity, err := strconv.ParseInt(event.Properties["value"], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("the value of event %s: %w", event.TransactionID, err)
		}
		all = append(all, receivedUsage{customer: event.CustomerID, quantity: quantity, at: event.Processed})
	}
	return all, nil
}

func (m *metronomeUsage) Down(down bool) { m.down.Store(down) }
