package releases

// These are programs as the manual of the latest release shows them. Change one only together with a step in the changelog.

import (
	"context"
	"fmt"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
	"github.com/weir-relay/weir/usage"
	"github.com/weir-relay/weir/weirtest"
)

func enqueue(t *testing.T, db *pgtest.DB, item outbox.Item) {
	t.Helper()
	must(t, pgx.BeginFunc(t.Context(), db.Pool(), func(tx pgx.Tx) error {
		_, err := outbox.Enqueue(t.Context(), tx, item)
		return err
	}))
}

func orderPlaced(id string) outbox.Item {
	return outbox.Item{
		Exporter:       "events",
		TenantKey:      "acme",
		SubjectKind:    "order.placed",
		SubjectRef:     id,
		Mode:           "test",
		MappingVersion: "1",
		OrderKey:       id,
		Payload:        map[string]string{"order": id},
	}
}

// embed returns a relay with one lane. stream may be nil.
func embed(t *testing.T, db *pgtest.DB, lane relay.LaneConfig, stream *replication.Config) *relay.Relay {
	t.Helper()
	pool, err := relay.NewPool(t.Context(), db.URL(), 1, 0)
	must(t, err)
	t.Cleanup(pool.Close)
	r, err := relay.New(relay.Config{Pool: pool, Replication: stream, Lanes: []relay.LaneConfig{lane}})
	must(t, err)
	return r
}

func TestWholeProgramOfTheManual(t *testing.T) {
	db := pgtest.Migrated(t)
	must(t, migrations.Up(t.Context(), db.URL()))
	enqueue(t, db, orderPlaced("o_17"))

	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	var printed string
	send := func(_ context.Context, item *machine.Item) error {
		printed += fmt.Sprintf("%s %s\n", item.SubjectKind, item.Payload)
		stop()
		return nil
	}
	lane := relay.LaneConfig{Name: "events", Exporter: relay.ExporterFunc(send), Order: machine.PerKey}
	must(t, embed(t, db, lane, &replication.Config{URL: db.URL(), Slot: db.Name()}).Run(ctx))
	if want := `order.placed {"order": "o_17"}` + "\n"; printed != want {
		t.Errorf("got %q, want %q", printed, want)
	}
}

func TestPassOfTheManual(t *testing.T) {
	db := pgtest.Migrated(t)
	enqueue(t, db, orderPlaced("o_1"))
	enqueue(t, db, orderPlaced("o_2"))
	send := func(_ context.Context, item *machine.Item) error {
		if item.SubjectRef == "o_2" {
			return fmt.Errorf("no such address: %w", relay.ErrDrop)
		}
		return nil
	}
	r := embed(t, db, relay.LaneConfig{Name: "events", Exporter: relay.ExporterFunc(send)}, nil)

	result, err := r.Pass(t.Context(), "events", 10)
	must(t, err)
	parked, err := r.Parked(t.Context(), 10)
	must(t, err)
	if result.Accepted != 1 || result.Rejected != 1 || len(parked) != 1 || parked[0].SubjectRef != "o_2" {
		t.Errorf("result %+v, parked %+v", result, parked)
	}
}

func TestStripeLaneOfTheManual(t *testing.T) {
	simulated := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	defer simulated.Close()
	server := httptest.NewServer(simulated.Handler())
	defer server.Close()
	config := stripe.Defaults()
	config.Key = "sk_test_weir"
	config.URL = server.URL
	e, err := stripe.New(config)
	must(t, err)

	db := pgtest.Migrated(t)
	enqueue(t, db, outbox.Item{
		TenantKey: "acme", SubjectRef: "usage:request:req_7", Mode: "test",
		Payload: map[string]any{"customer": "cus_Q1", "meter": "tokens", "value": "1734", "timestamp": time.Now()},
	})
	_, err = embed(t, db, relay.LaneConfig{Name: "stripe", Exporter: e}, nil).Drain(t.Context())
	must(t, err)
	if billed := simulated.Usage(); len(billed) != 1 || billed[0].Value.IntPart() != 1734 {
		t.Errorf("Stripe has %+v", billed)
	}
}

func TestUsageOfTheManual(t *testing.T) {
	w := weirtest.New(t, pgtest.Migrated(t).URL(), write(t, "weir.yaml", `usage: {meters: {tokens: {}}}`))
	ctx := t.Context()
	conn, err := pgx.Connect(ctx, w.URL)
	must(t, err)
	defer conn.Close(ctx)
	must(t, pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := usage.Record(ctx, tx,
			usage.Event{TenantKey: "cus_Q1", Meter: "tokens", Value: "1700"},
			usage.Event{TenantKey: "cus_Q1", Meter: "tokens", Value: "34"},
		)
		return err
	}))
	w.AssertBilled("cus_Q1", "tokens", 1734)
}

func TestOutboxRowsOfTheManualNeedNoSettings(t *testing.T) {
	w := weirtest.New(t, pgtest.Migrated(t).URL(), "")
	ctx := t.Context()
	conn, err := pgx.Connect(ctx, w.URL)
	must(t, err)
	defer conn.Close(ctx)
	must(t, pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := outbox.Enqueue(ctx, tx, outbox.Item{
			TenantKey: "acme", SubjectRef: "usage:request:req_7", Mode: "test",
			Payload: map[string]any{"customer": "cus_Q1", "meter": "tokens", "value": "1734", "timestamp": time.Now()},
		})
		return err
	}))
	w.AssertBilled("cus_Q1", "tokens", 1734)
}

func TestConsumerOfTheManual(t *testing.T) {
	db := pgtest.Migrated(t)
	for _, want := range []bool{true, false} {
		must(t, pgx.BeginFunc(t.Context(), db.Pool(), func(tx pgx.Tx) error {
			first, err := inbox.Receive(t.Context(), tx, "shipping", "weir_1", []byte(`{"order": "o_17"}`))
			if first != want {
				t.Errorf("the message is new: %v, want %v", first, want)
			}
			return err
		}))
	}
}
