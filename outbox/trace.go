package outbox

import (
	"cmp"
	"context"
	"slices"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// traced starts the span "enqueue" if ctx has a span, using the same TracerProvider. It returns the items, with the new
// span's trace context in each that had no Traceparent, and a function that ends the span.
func traced(ctx context.Context, items []Item) (_ []Item, end func(error)) {
	parent := trace.SpanFromContext(ctx)
	if !parent.SpanContext().IsValid() {
		return items, func(error) {}
	}
	_, span := parent.TracerProvider().Tracer("github.com/weir-relay/weir/outbox").Start(ctx, "enqueue",
		trace.WithSpanKind(trace.SpanKindProducer),
		trace.WithAttributes(attribute.String("messaging.system", "weir"), attribute.Int("messaging.batch.message_count", len(items))))
	c := span.SpanContext()
	traceparent := "00-" + c.TraceID().String() + "-" + c.SpanID().String() + "-" + c.TraceFlags().String()
	items = slices.Clone(items)
	for i := range items {
		items[i].Traceparent = cmp.Or(items[i].Traceparent, traceparent)
	}
	return items, func(err error) {
		if err != nil {
			span.SetStatus(codes.Error, "") // no description, since the error may quote a payload
		}
		span.End()
	}
}
