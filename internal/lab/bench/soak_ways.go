package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
)

// soakWay is a way of events into weir, with their destination.
type soakWay interface {
	// settings returns those of a relay.
	settings() relay
	// commit commits the events with the numbers in [from, to).
	commit(ctx context.Context, from, to int64, due time.Time) error
	// finish waits until the destination has all events, or for patience.
	finish(ctx context.Context, events int) error
	// judge notes in s what was lost or repeated, and returns how long events took.
	judge(ctx context.Context, s *Soak) ([]timedEvent, error)
	close()
}

// timedEvent is when an event was committed, and how long it took from then.
type timedEvent struct {
	at   time.Time
	took time.Duration
}

// soakWays has the values of SoakOptions.Way, and what their latency is.
var soakWays = map[string]string{
	"items":    "commit → provider",
	"usage":    "commit → window",
	"messages": "insert → webhook",
	"table":    "insert → webhook",
}

func (r *rig) openWay(ctx context.Context, o SoakOptions) (soakWay, error) {
	if o.toWebhook() {
		return r.openMessages(ctx, o)
	}
	stripe, err := serve(o.Latency)
	if err != nil {
		return nil, err
	}
	items := &soakItems{rig: r, options: o, stripe: stripe}
	if o.Way == "usage" {
		return &soakUsage{soakItems: items}, nil
	}
	return items, nil
}

// awaitOrGiveUp waits for a condition. After patience, what is missing is reported as lost.
func awaitOrGiveUp(ctx context.Context, done func() (bool, error)) error {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := wait.For(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// soakItems is the way from weir.outbox to Stripe.
type soakItems struct {
	rig     *rig
	options SoakOptions
	stripe  *provider
}

func (w *soakItems) settings() relay { return relay{lane: w.options.lane(w.stripe.address)} }

func (w *soakItems) close() { w.stripe.close() }

func (w *soakItems) commit(ctx context.Context, from, to int64, due time.Time) error {
	_, err := w.rig.pool.Exec(ctx, insertSome, w.rig.run+"soak", weirLane, from, to, due.Unix(), customers)
	return err
}

func (w *soakItems) finish(ctx context.Context, _ int) error {
	return awaitOrGiveUp(ctx, func() (bool, error) {
		open, err := w.rig.openItems(ctx, weirLane)
		return open == 0, err
	})
}

func (w *soakItems) judge(ctx context.Context, s *Soak) (times []timedEvent, err error) {
	arrivals, err := w.rig.arrivals(ctx, w.stripe, "soak")
	accepted := newHistogram()
	for _, a := range arrivals {
		if a.billed == 0 {
			continue
		}
		if a.billed > 1 {
			s.Twice++
		}
		times = append(times, timedEvent{at: a.commit, took: a.arrived})
		if a.accepted > 0 {
			accepted.add(a.accepted)
		}
	}
	s.Lost = s.Items - len(times)
	s.Accepted = accepted.summary()
	return times, err
}

// soakUsage is the way from weir.usage to Stripe. It times one commit after the other, until that is in its window.
// Each such commit comes just after an aggregation pass, so its wait is the longest.
type soakUsage struct {
	*soakItems
	timing sync.Mutex // held while a commit is timed; guards the fields below
	times  []timedEvent
	err    error
}

func (w *soakUsage) settings() relay {
	// With the default of an hour, no window would end during a run.
	return relay{lane: stripeLane(w.stripe.address, 64), usage: "{meters: {requests: {lane: " + weirLane + ", window: 5m}}}"}
}

func (w *soakUsage) commit(ctx context.Context, from, to int64, _ time.Time) error {
	transactions, err := fetch.Values[string](ctx, w.rig.pool, "insert usage", `
INSERT INTO weir.usage (tenant_key, meter, value)
SELECT 'cus_' || i % $3::bigint, 'requests', 1 FROM generate_series($1::bigint, $2::bigint - 1) i
RETURNING xact::text`, from, to, customers)
	if err == nil && w.timing.TryLock() {
		go func() { // judge waits for it
			defer w.timing.Unlock()
			w.timeCommit(context.WithoutCancel(ctx), transactions[0])
		}()
	}
	return err
}

func (w *soakUsage) timeCommit(ctx context.Context, transaction string) {
	at := time.Now()
	err := awaitOrGiveUp(ctx, func() (bool, error) {
		return fetch.Value[bool](ctx, w.rig.pool, "read the cursor",
			`SELECT pg_visible_in_snapshot($1::text::xid8, snapshot) FROM weir.cursors WHERE source = 'usage'`, transaction)
	})
	if err != nil {
		w.err = err
	}
	w.times = append(w.times, timedEvent{at: at, took: time.Since(at)})
}

func (w *soakUsage) finish(ctx context.Context, events int) error {
	_, err := w.rig.pool.Exec(ctx, `INSERT INTO weir.flushes (tenant_key) SELECT 'cus_' || i FROM generate_series(0, $1::int - 1) i`,
		min(events, customers))
	if err != nil {
		return fmt.Errorf("flush the usage: %w", err)
	}
	return awaitOrGiveUp(ctx, func() (bool, error) { return w.billed() >= events, nil })
}

func (w *soakUsage) billed() (sum int) {
	for _, usage := range w.stripe.Usage() {
		sum += int(usage.Value.IntPart())
	}
	return sum
}

func (w *soakUsage) judge(_ context.Context, s *Soak) ([]timedEvent, error) {
	w.timing.Lock()
	defer w.timing.Unlock()
	s.Lost = max(0, s.Items-w.billed())
	s.Twice = max(0, w.billed()-s.Items)
	return w.times, w.err
}

// soakMessages is the way from weir.outbox or from a plain table to a webhook.
type soakMessages struct {
	rig      *rig
	options  SoakOptions
	receiver *httptest.Server

	mu       sync.Mutex
	received map[int64]timedEvent // by their numbers
	repeated int
}

// highVolumeTableSQL creates the manual's outbox table for high volume.
func highVolumeTableSQL(name string) string {
	return `
CREATE TABLE ` + name + ` (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, tenant text NOT NULL, kind text NOT NULL, payload jsonb NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now()
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000, vacuum_truncate = off)`
}

func (r *rig) openMessages(ctx context.Context, o SoakOptions) (soakWay, error) {
	if o.Way == "table" {
		if _, err := r.pool.Exec(ctx, highVolumeTableSQL("public.weir_bench_outbox")); err != nil {
			return nil, fmt.Errorf("create the outbox table: %w", err)
		}
	}
	w := &soakMessages{rig: r, options: o, received: map[int64]timedEvent{}}
	w.receiver = httptest.NewServer(http.HandlerFunc(w.receive))
	return w, nil
}

func (w *soakMessages) close() { w.receiver.Close() }

func (w *soakMessages) settings() relay {
	c := relay{lane: fmt.Sprintf("type: webhook\norder: %s\nwebhook: {url: %q, networks: [127.0.0.0/8]}", w.options.Order, w.receiver.URL)}
	if w.options.Production {
		c.lane += "\nremove: accepted\nkeep: 10m"
	}
	if w.options.Way == "table" {
		c.subscriptions = "{outbox: {table: public.weir_bench_outbox, order_by: id, order_key: tenant, after_move: delete, " +
			"items: {" + weirLane + ": {subject_kind: kind}}}}"
	}
	return c
}

func (w *soakMessages) commit(ctx context.Context, from, to int64, _ time.Time) error {
	insert := `
INSERT INTO weir.outbox (tenant_key, source, order_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload)
SELECT key, key, key, 'soak', payload::text, '` + weirLane + `', 'test', '1', payload`
	if w.options.Way == "table" {
		insert = `INSERT INTO public.weir_bench_outbox (tenant, kind, payload) SELECT key, 'soak', payload`
	}
	_, err := w.rig.pool.Exec(ctx, insert+`
  FROM (SELECT 'key' || i % $3::bigint AS key, jsonb_build_object('number', i, 'micros', $4::bigint) AS payload
          FROM generate_series($1::bigint, $2::bigint - 1) i) events`, from, to, w.options.Keys, time.Now().UnixMicro())
	return err
}

func (w *soakMessages) receive(response http.ResponseWriter, request *http.Request) {
	var event struct{ Number, Micros int64 }
	if err := json.NewDecoder(request.Body).Decode(&event); err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	at := time.UnixMicro(event.Micros)
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, again := w.received[event.Number]; again {
		w.repeated++
		return
	}
	w.received[event.Number] = timedEvent{at: at, took: time.Since(at)}
}

func (w *soakMessages) finish(ctx context.Context, events int) error {
	return awaitOrGiveUp(ctx, func() (bool, error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return len(w.received) >= events, nil
	})
}

func (w *soakMessages) judge(_ context.Context, s *Soak) ([]timedEvent, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.Lost = s.Items - len(w.received)
	s.Twice = w.repeated
	return slices.Collect(maps.Values(w.received)), nil
}
