// Package tracing, for embedding, records a relay's attempts as OpenTelemetry spans, in the traces of the items'
// producers.
//
//	relay.Config{Hooks: tracing.Hooks(provider), …}
//
// The spans are made after the outcome is written, from the times that the relay has noted. So tracing changes nothing
// about what is sent, and an attempt during which the relay dies has no spans. docs/operate/tracing.md describes them.
package tracing

import (
	"context"
	"encoding/hex"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// Hooks returns hooks that record each attempt with provider. Lanes wait for their hooks, so the provider must export
// in the background, as the SDK's WithBatcher does.
func Hooks(provider trace.TracerProvider) relay.Hooks {
	tracer := provider.Tracer("github.com/weir-relay/weir/tracing")
	ended := func(a relay.Attempt) { record(tracer, &a) }
	return relay.Hooks{OnSettled: ended, OnUnsettled: ended}
}

// record makes the span of an attempt, and below it those of its steps.
func record(tracer trace.Tracer, a *relay.Attempt) {
	ctx, span := tracer.Start(producer(&a.Item), "deliver "+a.Item.Exporter, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithTimestamp(a.Claim.Began))
	defer span.End(trace.WithTimestamp(a.Settle.Ended))
	if !span.IsRecording() {
		return
	}
	span.SetAttributes(
		attribute.String("messaging.system", "weir"),
		attribute.String("messaging.destination.name", a.Item.Exporter),
		attribute.String("messaging.message.id", a.Item.Identifier()),
		attribute.Int64("weir.item.id", a.Item.ID),
		attribute.Int("weir.attempt", a.Item.Attempts),
		attribute.String("weir.outcome", a.Outcome.Kind.String()),
		attribute.String("weir.state", string(a.State)),
	)
	if cause := failure(a); cause != "" {
		span.SetAttributes(attribute.String("error.type", cause))
		span.SetStatus(codes.Error, cause)
	}
	step := func(name string, during relay.Interval) {
		if !during.Began.IsZero() {
			_, span := tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindClient), trace.WithTimestamp(during.Began))
			span.End(trace.WithTimestamp(during.Ended))
		}
	}
	step("claim", a.Claim)
	step("call", a.Call)
	step("settle", a.Settle)
}

// failure returns in one word why an attempt has failed, or "". An item that only went back to wait hasn't failed. The
// outcome's detail stays out, since it may quote a payload.
func failure(a *relay.Attempt) string {
	switch {
	case a.State == "":
		return "unsettled"
	case a.State == machine.Accepted, a.State == machine.Pending && a.Call.Began.IsZero():
		return ""
	case a.Outcome.Code == "":
		return a.Outcome.Kind.String()
	}
	return sanitize.Slug(a.Outcome.Code)
}

// producer returns a context with the span that has enqueued the item, if the item names one. OpenTelemetry's own
// propagator would refuse flags that it doesn't know, while exporters pass them on.
func producer(item *machine.Item) context.Context {
	text := exporter.Traceparent(item)
	if text == "" {
		return context.Background()
	}
	b, _ := hex.DecodeString(text[3:35] + text[36:52] + text[53:55]) // it is valid
	return trace.ContextWithRemoteSpanContext(context.Background(), trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID(b[:16]), SpanID: trace.SpanID(b[16:24]), TraceFlags: trace.TraceFlags(b[24]) & trace.FlagsSampled,
	}))
}
