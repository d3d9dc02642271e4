package webhook

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/machine"
)

// Exporter sends items to one URL. It is safe for concurrent use.
type Exporter struct {
	settings  Settings
	transport *transport
	now       func() time.Time // for the timestamp of a request, which the receiver compares with its own clock
}

var _ interface {
	exporter.Keyed
	exporter.Placed
	exporter.Scoped
	exporter.Coded
	exporter.Checked
} = (*Exporter)(nil)

const (
	// Unless the settings say how many calls the receiver takes, a lane begins with few: it may have a single worker.
	initialCalls       = 3
	defaultConcurrency = 32
)

// New returns an Exporter. It connects to nothing.
func New(s Settings) (*Exporter, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	t, err := newTransport(&s)
	if err != nil {
		return nil, err
	}
	return &Exporter{settings: s, transport: t, now: time.Now}, nil
}

// Limits implements exporter.Exporter.
func (e *Exporter) Limits() exporter.Limits {
	limits := exporter.Limits{
		Concurrency: e.settings.Concurrency,
		Initial:     e.settings.Concurrency,
		Batch:       1,
		Rate:        e.settings.Rate,
		Timeout:     e.settings.Timeout,
		Once:        !e.settings.Repeat,
	}
	if limits.Concurrency == 0 {
		limits.Concurrency = defaultConcurrency
		limits.Initial = initialCalls
	}
	return limits
}

// Stretches implements exporter.Elastic.
func (e *Exporter) Stretches() bool { return e.settings.Concurrency == 0 }

// Key implements exporter.Keyed: items with the same source and order_key arrive one after the other.
func (e *Exporter) Key(item *machine.Item) string {
	if item.OrderKey == "" {
		return ""
	}
	return item.Source + "\x00" + item.OrderKey
}

// Place implements exporter.Placed. It has a digest for the path, which may be the receiver's secret.
func (e *Exporter) Place() map[string]string {
	u, err := url.Parse(e.settings.URL)
	if err != nil {
		return nil // Validate refuses it
	}
	path := u.EscapedPath()
	if len(path) > len("/") {
		sum := sha256.Sum256([]byte(path))
		path = fmt.Sprintf("/...%x", sum[:4])
	}
	place := map[string]string{"url": strings.ToLower(u.Host) + path}
	if e.settings.Format != Standard { // with another source, a receiver takes a repeat for a new event
		place["source"] = e.settings.Source
	}
	return place
}

// Scope implements exporter.Scoped.
func (e *Exporter) Scope() machine.Scope { return e.settings.messages().Scope(machine.Scope{}) }

// Close closes the idle connections.
func (e *Exporter) Close() error {
	e.transport.CloseIdleConnections()
	return nil
}

// Deliver implements exporter.Exporter.
func (e *Exporter) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	outcomes := make([]exporter.Outcome, len(items))
	for i := range items {
		item := &items[i]
		m, problem := e.settings.messages().Message(item)
		if problem != nil {
			outcomes[i] = problem.Outcome(item)
			continue
		}
		outcomes[i] = m.QuarantineTooLarge(e.send(ctx, item, &m).OrUncertain(item, e.settings.Repeat))
	}
	return outcomes
}

func (e *Exporter) send(ctx context.Context, item *machine.Item, m *envelope.Message) exporter.Outcome {
	body, header, err := e.body(item, m)
	if err != nil {
		return exporter.Outcome{Kind: exporter.Rejected, Health: exporter.NotCalled, Code: "payload_invalid", Detail: "the payload can't be encoded"}
	}
	if int64(len(body)) > e.settings.MaxBody {
		return exporter.Outcome{Kind: exporter.Rejected, Health: exporter.NotCalled, Code: "too_large",
			Detail: "the body is larger than the lane's setting max_body allows"}
	}
	r, err := e.request(ctx, item, body, header, e.now())
	if err != nil {
		return exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unauthorized, Cost: machine.Unsent, Code: "settings", Detail: err.Error()}
	}
	response := e.post(r)
	if m.Enveloped && response.Status == http.StatusRequestHeaderFieldsTooLarge {
		o := envelope.Problemf(envelope.CodeHeadersTooLarge, "the receiver refused the headers as too large (HTTP 431): "+
			"raise its limit for headers").Outcome(item)
		o.Health = exporter.Healthy
		o.Mendable = true
		return o
	}
	if isRedirect(response.Status) { // its own body may have all of the new address
		response.Body = []byte("to " + newRedirect(r.URL, response.Status, response.Header).target())
	}
	if response.Status >= http.StatusMultipleChoices { // a refusal may quote the request
		token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		secrets := append(e.settings.messages().Secrets(m), token)
		secrets = append(secrets, strings.Fields(e.settings.Secret.Reveal())...) // the receiver knows the signing keys too
		secrets = append(secrets, redact.AddressTokens(r.URL)...)
		secrets = append(secrets, e.transport.proxySecrets()...)
		response.Body = []byte(redact.Response(redact.WithoutAddress(string(response.Body), r.URL), secrets...))
	}
	return e.classify(response)
}
