package stripe

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/internal/delivery/sums/clearing"
	"github.com/weir-relay/weir/machine"
)

// Exporter sends items to one account of Stripe in one mode. It is safe for concurrent use.
type Exporter struct {
	heldConnection
	heldSums

	cfg          Config
	account      *account.Account
	reader       payload.Reader
	mapping      *machine.Mapping // nil if no feature is sent
	mode         payload.Mode
	api          *api.Client
	stream       *Stream
	verification *verification
	rotation     *rotation
	generations  *generations
	stretches    bool // Config.Concurrency is unset, so the lane may raise the limit
	cancels      *rate.Limiter
	reading      chan struct{}    // a semaphore: one lookup in the database at a time
	now          func() time.Time // only for durations: decisions about an item use its ClaimedAt
	wrongMode    *atomic.Bool     // set once a response's mode differs from the key's, and never cleared

	billedTwice func(customer, meter string, at time.Time) bool // see Holding
	order       *levelOrder                                     // see InOrder

	limit func(ctx context.Context, item *machine.Item, meter, value string) *exporter.Outcome // see Limiting
}

// These types give weir's commands and the relay access to Stripe's account and its sums. Exporter embeds them under
// lower-case aliases, so that the fields aren't exported.
type (
	heldConnection = connection.Held
	heldSums       = sums.Held
)

var _ interface {
	exporter.Elastic
	exporter.Exclusive
	exporter.Keyed
	exporter.Routed
	exporter.Scoped
	exporter.Placed
	exporter.Clocked
	exporter.Coded
	exporter.Checked
} = (*Exporter)(nil)

// New returns an Exporter. It doesn't call Stripe; Check does.
func New(cfg Config) (*Exporter, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	mode, err := cfg.Key.Mode()
	if err != nil {
		return nil, fmt.Errorf("key %w", err)
	}
	stretches := cfg.Concurrency == 0
	cfg = cfg.withDefaults()
	connected := ""
	if cfg.Connect {
		connected = cfg.Account
	}
	calls := api.Config{
		Key: cfg.Key, CurrentKey: cfg.CurrentKey, Connected: connected, URL: cfg.URL, Timeout: cfg.Timeout,
		Transport: cfg.Transport,
	}
	e := &Exporter{
		reader: payload.Reader{Mode: mode, Account: cfg.Account, Connect: cfg.Connect, Meters: cfg.Meters, Mapping: cfg.Mapping},
		api:    api.New(calls),
		cfg:    cfg, mode: mode, stretches: stretches,
		generations: newGenerations(), cancels: rate.NewLimiter(cancelRate, cancelRate),
		reading: make(chan struct{}, 1), now: time.Now, wrongMode: new(atomic.Bool),
	}
	if e.mapping, err = cfg.storedMapping(); err != nil {
		return nil, err
	}
	e.account = account.New(e.api, account.Config{
		Mode: mode, Account: cfg.Account, Connect: cfg.Connect, Used: cfg.used(), Usage: cfg.Usage,
		Counted: cfg.CountMeters,
		Sparing: cfg.Sparing, Stream: e.checkStream, Now: func() time.Time { return e.now() },
	})
	records := evidence.New(e.api, e.account, e.read)
	e.heldConnection = connection.Hold(&connection.Connection{Account: e.account, Records: records, Reader: &e.reader})
	e.heldSums = sums.Hold(clearing.Source{Records: records})
	e.stream = newStream(e)
	e.verification = newVerification(cfg.Mapping.Features)
	e.rotation = &rotation{exporter: e, client: calls}
	return e, nil
}

// On returns an Exporter for the items of one database. The arguments replace Config.Originals, Config.Windows and
// Config.Combinations. The new Exporter shares e's connections, API key and cached facts about the account.
func (e *Exporter) On(originals Originals, windows Windows, combinations Combinations) *Exporter {
	on := *e
	on.cfg.Originals, on.cfg.Windows, on.cfg.Combinations = originals, windows, combinations
	on.generations, on.reading = newGenerations(), make(chan struct{}, 1)
	on.stream = newStream(&on)
	return &on
}

// Ahead implements exporter.Clocked.
func (e *Exporter) Ahead() (ahead time.Duration, known bool) { return e.api.Ahead() }

// Limits implements exporter.Exporter.
func (e *Exporter) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: e.cfg.Concurrency, Batch: 1, Rate: max(e.cfg.Rate, 0), Timeout: e.cfg.Timeout}
}

// Stretches implements exporter.Elastic.
func (e *Exporter) Stretches() bool { return e.stretches }

// Exclusive implements exporter.Exclusive: Stripe limits the calls of the account, and those for each customer.
func (*Exporter) Exclusive() bool { return true }

func (e *Exporter) read(item *machine.Item) (*payload.Event, *payload.Problem) {
	return readItem(&e.reader, item)
}

// Key returns the item's customer and meter: Stripe allows only one call at a time for each such pair. A
// cancellation's key is the event's identifier. An item that can't be read has no key, since it isn't sent.
func (e *Exporter) Key(item *machine.Item) string {
	// Most payloads name their customer and meter. Reading all of the payload, as Deliver does, costs four times as much.
	var own struct {
		Customer string `json:"customer"`
		Meter    string `json:"meter"`
	}
	if item.SubjectKind != payload.Adjustment && len(item.Payload) <= payload.Max && strict.Pick(item.Payload, &own) == nil && payload.Short(own.Customer) && payload.Short(own.Meter) {
		return own.Customer + "\x00" + own.Meter
	}
	ev, p := e.read(item)
	switch {
	case p != nil:
		return ""
	case ev.Cancel != nil:
		return ev.Cancel.Identifier
	}
	return ev.Customer + "\x00" + ev.Meter
}

// stopOnWrongMode reports a response from the wrong mode, and stops this Exporter.
func (e *Exporter) stopOnWrongMode(a *response) {
	e.wrongMode.Store(true)
	e.cfg.Logger.Error("stripe: a response came from the wrong mode (test or live); sending stops",
		slog.String("key_mode", string(e.mode)), slog.Bool("livemode", a.live),
		slog.String("identifier", a.identifier), slog.String("request_id", a.requestID()))
	e.cfg.OnModeMismatch(a.identifier)
}
