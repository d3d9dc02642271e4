package outbox

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestTraceparentComesFromTheContext(t *testing.T) {
	const remote = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"
	db := pgtest.Migrated(t)
	stored := func(ctx context.Context, ref, own string) (got string) {
		items := []Item{{TenantKey: "t", SubjectRef: ref, Exporter: "events", Mode: "test", MappingVersion: "1", Payload: struct{}{}, Traceparent: own}}
		err := pgx.BeginFunc(ctx, db.Pool(), func(tx pgx.Tx) error {
			if _, err := Enqueue(ctx, tx, items...); err != nil {
				return err
			}
			return tx.QueryRow(ctx, `SELECT coalesce(traceparent, 'none') FROM weir.outbox WHERE subject_ref = $1`, ref).Scan(&got)
		})
		if (err != nil) != (ref == "") || items[0].Traceparent != own {
			t.Errorf("item %q: %v, and the caller's has the traceparent %q", ref, err, items[0].Traceparent)
		}
		return got
	}
	if got := stored(t.Context(), "plain", ""); got != "none" {
		t.Errorf("without a trace: %s", got)
	}
	if got := stored(propagation.TraceContext{}.Extract(t.Context(), propagation.MapCarrier{"traceparent": remote}), "remote", ""); got != remote {
		t.Errorf("with a trace that is only passed on: %s", got)
	}
	spans := tracetest.NewSpanRecorder()
	ctx, request := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)).Tracer("app").Start(t.Context(), "request")
	got := stored(ctx, "traced", "")
	span := spans.Ended()[0]
	if want := fmt.Sprintf("00-%s-%s-%s", request.SpanContext().TraceID(), span.SpanContext().SpanID(), span.SpanContext().TraceFlags()); got != want ||
		span.Name() != "enqueue" || !span.Parent().Equal(request.SpanContext()) || span.Status().Code == codes.Error {
		t.Errorf("want %s, got %s of span %s", want, got, span.Name())
	}
	if got := stored(ctx, "own", remote); got != remote {
		t.Errorf("with the item's own: %s", got)
	}
	if stored(ctx, "", ""); spans.Ended()[2].Status().Code != codes.Error {
		t.Error("the span of a refused item has no error")
	}
}
