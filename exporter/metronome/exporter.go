package metronome

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/doublebilling"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/internal/delivery/maxvalue"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
	"github.com/weir-relay/weir/machine"
)

// Exporter sends usage to one environment of Metronome. It is safe for concurrent use.
type Exporter struct {
	heldEnvironment

	settings    Settings
	transport   *transmit.Pool
	billedTwice doublebilling.Test // see Holding

	limit func(ctx context.Context, item *machine.Item, meter, value string) *exporter.Outcome // see Limiting
}

var _ interface {
	exporter.Scoped
	exporter.Placed
	exporter.Coded
	exporter.Checked
} = (*Exporter)(nil)

const (
	batch    = 100              // Metronome's limit
	keepIdle = 30 * time.Second // load balancers close idle connections after a minute
)

// New returns an Exporter. It connects to nothing.
func New(s Settings) (*Exporter, error) { return NewFor(s, nil) }

// NewFor is New for a lane that sends raw usage. The Exporter checks the billable metrics against its meters.
func NewFor(s Settings, uses []Use) (*Exporter, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	if !s.Token.IsSet() {
		return nil, errors.New("no Metronome token: set WEIR_LANES_<LANE>_TOKEN, metronome.token_file or metronome.token")
	}
	s.URL = strings.ToLower(strings.TrimSuffix(s.URL, "/"))
	e := &Exporter{settings: s, transport: transmit.NewPool(transmit.NewTransport(transmit.Shared, keepIdle))}
	client := &api.Client{URL: s.URL, Token: e.settings.Token.Reveal, Transport: e.transport, Timeout: s.Timeout, Pause: s.RateLimitDelay}
	e.heldEnvironment = environment.Hold(environment.New(client, s.Mode, uses))
	return e, nil
}

// Holding returns an Exporter that keeps usage back while twice reports that two contracts would bill it. It calls twice
// for each item, from several goroutines, and shares e's connections. Such an item stays pending until
// machine.Store.Hurry makes it due.
func (e *Exporter) Holding(twice func(customer, meter string, at time.Time) bool) *Exporter {
	holding := *e
	holding.billedTwice = twice
	return &holding
}

// Limiting returns an Exporter that asks hold about each event's meter and value, from several goroutines. If hold returns
// an outcome, the item gets that outcome instead of being sent. It shares e's connections.
func (e *Exporter) Limiting(hold func(ctx context.Context, item *machine.Item, meter, value string) *exporter.Outcome) *Exporter {
	limiting := *e
	limiting.limit = hold
	return &limiting
}

// Limits implements exporter.Exporter.
func (e *Exporter) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: e.settings.Concurrency, Batch: batch, Timeout: e.settings.Timeout}
}

// Scope implements exporter.Scoped.
func (e *Exporter) Scope() machine.Scope { return machine.Scope{Mode: e.settings.Mode} }

// Place implements exporter.Placed.
func (e *Exporter) Place() map[string]string { return map[string]string{"url": e.settings.URL} }

// Remembers implements exporter.Billing.
func (e *Exporter) Remembers() time.Duration { return e.settings.Remembers() }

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
	var events []environment.Event
	var places []int                                                  // of the events in items
	admitting, done := context.WithTimeout(ctx, e.settings.Timeout/4) // so that time remains for the call
	defer done()
	windows := map[string]*payload.Problem{}
	for i := range items {
		v, p := environment.Of(e).Prepare(admitting, &items[i], windows)
		if e.limit != nil { // before a problem with its time: relays may carry an item forward that is too old to send
			if held := e.limit(admitting, &items[i], v.EventType, v.Properties["value"]); held != nil {
				outcomes[i] = *held
				continue
			}
		}
		if p != nil {
			outcomes[i] = exporter.Outcome{Kind: exporter.Quarantined, Health: exporter.NotCalled, Code: p.Code, Detail: sanitize.Detail(p.Detail)}
			continue
		}
		usage := doublebilling.Usage{Customer: v.CustomerID, Meter: v.EventType, Value: v.Properties["value"], At: v.Timestamp}
		if held := doublebilling.Hold(e.billedTwice, usage); held != nil {
			outcomes[i] = *held
			continue
		}
		events, places = append(events, v), append(places, i)
	}
	for k, o := range e.ingest(ctx, events) {
		outcomes[places[k]] = o
	}
	for i, o := range outcomes {
		// Both say that the item isn't billed, and a person who then replaces it would bill it twice. An item above
		// max_value stays quarantined, since only its requeue lets it pass.
		if (o.Kind == exporter.Rejected || o.Kind == exporter.Quarantined) && !items[i].FirstAttempt && o.Code != maxvalue.Exceeded {
			outcomes[i].Kind = exporter.Uncertain
			outcomes[i].Detail = sanitize.Answer("Metronome may have taken an earlier attempt, and this one failed: " + o.Detail)
		}
	}
	return outcomes
}

// ingest sends events, and returns an outcome for each. A refusal doesn't say which event it is for, so ingest halves the
// call until that event is alone. Any other failure ends the search.
func (e *Exporter) ingest(ctx context.Context, events []environment.Event) (outcomes []exporter.Outcome) {
	searching := false
	for n := len(events); len(events) > 0; {
		o := e.classify(e.post(ctx, events[:n]))
		if o.Kind == exporter.Rejected && n > 1 {
			n, searching = n/2, true
			continue
		}
		if o.Kind == exporter.Retry {
			n = len(events)
			if searching && o.Cost == machine.Unsent {
				o.Cost = machine.Waived // they have all left with the first call
			}
		}
		outcomes = append(outcomes, slices.Repeat([]exporter.Outcome{o}, n)...)
		events = events[n:]
		n = min(2*n, len(events))
	}
	return outcomes
}

// post makes one call.
func (e *Exporter) post(ctx context.Context, events []environment.Event) transmit.Response {
	body, err := json.Marshal(events)
	if err != nil {
		return transmit.Response{Err: err}
	}
	token := e.settings.Token.Reveal()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.settings.URL+"/v1/ingest", bytes.NewReader(body))
	if err != nil {
		return transmit.Response{Err: err}
	}
	r.Header = api.Header(token)
	a := transmit.Do(e.transport, r)
	if a.Status >= http.StatusMultipleChoices { // gateways quote a token that they can't read
		a.Body = []byte(redact.Response(string(a.Body), token))
	}
	return a
}
