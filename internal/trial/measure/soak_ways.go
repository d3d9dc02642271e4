package measure

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/localhttp"
)

// soakWay is a way of events into weir, with their destination.
type soakWay interface {
	// settings returns those of a relay.
	settings() RelaySettings
	// commit commits the events with the numbers in [from, to).
	commit(ctx context.Context, from, to int64, due time.Time) error
	// finish waits until the destination has all events, or for patience.
	finish(ctx context.Context, events int) error
	// judge notes in s what was lost or repeated, and calls timed for each event that has arrived.
	judge(ctx context.Context, s *Soak, timed func(timedEvent)) error
}

// timedEvent is when an event was committed, and how long it took from then.
type timedEvent struct {
	at   time.Time
	took time.Duration
}

// soakWays has the values of SoakOptions.Way, and what their latency is.
var soakWays = map[string]string{
	"items":    "commit → provider",
	"usage":    "commit → provider",
	"messages": "insert → webhook",
	"table":    "insert → webhook",
}

func (r *Rig) openWay(ctx context.Context, o SoakOptions) (soakWay, error) {
	if o.toWebhook() {
		return r.openMessages(ctx, o)
	}
	if o.Way == "usage" {
		return r.openUsage(ctx, o)
	}
	return r.openOutbox(o), nil
}

// AwaitOrGiveUp polls a condition. After patience it returns no error: what is missing is reported as lost.
func AwaitOrGiveUp(ctx context.Context, patience, interval time.Duration, done func() (bool, error)) error {
	deadline := time.Now().Add(patience)
	return wait.Until(ctx, interval, func() (bool, error) {
		yes, err := done()
		return yes || time.Now().After(deadline), err
	})
}

// soakMessages is the way from weir.outbox or from a plain table to a webhook.
type soakMessages struct {
	rig      *Rig
	options  SoakOptions
	receiver *localhttp.Server

	mu       sync.Mutex
	received map[int64]timedEvent // by their numbers
	repeated int
}

// HighVolumeTableSQL creates the manual's outbox table for high volume.
func HighVolumeTableSQL(name string) string {
	return `
CREATE TABLE ` + name + ` (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, tenant text NOT NULL, kind text NOT NULL, payload jsonb NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now()
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000, vacuum_truncate = off)`
}

func (r *Rig) openMessages(ctx context.Context, o SoakOptions) (soakWay, error) {
	if o.Way == "table" {
		if _, err := r.Pool.Exec(ctx, HighVolumeTableSQL("public.weir_bench_outbox")); err != nil {
			return nil, fmt.Errorf("create the outbox table: %w", err)
		}
	}
	w := &soakMessages{rig: r, options: o, received: map[int64]timedEvent{}}
	w.receiver = localhttp.Serve(http.HandlerFunc(w.receive))
	r.DeferFunc(w.receiver.Close)
	return w, nil
}

func (w *soakMessages) settings() RelaySettings {
	c := RelaySettings{Lane: fmt.Sprintf("type: webhook\norder: %s\nwebhook: {url: %q, networks: [127.0.0.0/8]}", w.options.Order, w.receiver.URL)}
	if w.options.Production {
		c.Lane += "\nremove: accepted\nkeep: 10m"
	}
	if w.options.Way == "table" {
		c.subscriptions = "{outbox: {table: public.weir_bench_outbox, order_by: id, order_key: tenant, after_move: delete, " +
			"items: {" + WeirLane + ": {subject_kind: kind}}}}"
	}
	return c
}

func (w *soakMessages) commit(ctx context.Context, from, to int64, _ time.Time) error {
	insert := `
INSERT INTO weir.outbox (tenant_key, source, order_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload)
SELECT key, key, key, 'soak', payload::text, '` + WeirLane + `', 'test', '1', payload`
	if w.options.Way == "table" {
		insert = `INSERT INTO public.weir_bench_outbox (tenant, kind, payload) SELECT key, 'soak', payload`
	}
	_, err := w.rig.Pool.Exec(ctx, insert+`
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
	return AwaitOrGiveUp(ctx, Patience, 50*time.Millisecond, func() (bool, error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return len(w.received) >= events, nil
	})
}

func (w *soakMessages) judge(_ context.Context, s *Soak, timed func(timedEvent)) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.Lost = s.Items - len(w.received)
	s.Twice = w.repeated
	for _, event := range w.received {
		timed(event)
	}
	return nil
}
