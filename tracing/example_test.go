package tracing_test

import (
	"context"
	"fmt"
	"log"

	"github.com/jackc/pgx/v5"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/tracing"
)

// An item's delivery appears in the trace of the request that has enqueued it.
func ExampleHooks() {
	url, drop := pgtest.ExampleDatabase() // use the URL of your own database instead
	defer drop()
	ctx := context.Background()
	recorder := tracetest.NewSpanRecorder() // in a program: sdktrace.WithBatcher, with your exporter of spans
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
	pool, err := relay.NewPool(ctx, url, 1, 0) // as many connections as one lane needs
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()

	// Enqueue saves the span of its context with the item.
	requestCtx, request := provider.Tracer("shop").Start(ctx, "POST /orders")
	err = pgx.BeginTxFunc(requestCtx, pool, pgx.TxOptions{}, func(tx pgx.Tx) error {
		_, err := outbox.Enqueue(requestCtx, tx, outbox.Item{
			Exporter:       "events",
			TenantKey:      "acme",
			SubjectKind:    "order.placed",
			SubjectRef:     "o_17",
			Mode:           "test",
			MappingVersion: "1",
			Payload:        map[string]string{"order": "o_17"},
		})
		return err
	})
	request.End()
	if err != nil {
		log.Fatal(err)
	}

	send := func(context.Context, *machine.Item) error { return nil } // yours sends the item
	r, err := relay.New(relay.Config{
		Pool:  pool,
		Lanes: []relay.LaneConfig{{Name: "events", Exporter: relay.ExporterFunc(send)}},
		Hooks: tracing.Hooks(provider),
	})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := r.Pass(ctx, "events", 10); err != nil {
		log.Fatal(err)
	}

	for _, span := range recorder.Ended() {
		if span.SpanContext().TraceID() == request.SpanContext().TraceID() {
			fmt.Println(span.Name())
		}
	}
	// Output:
	// enqueue
	// POST /orders
	// claim
	// call
	// settle
	// deliver events
}
