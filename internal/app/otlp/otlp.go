// Package otlp sends spans to an OpenTelemetry collector, by OTLP over HTTP.
//
//	span ends ─▶ queue ─▶ the SDK's batcher ─▶ client ─▶ collector
//
// Whoever ends a span never waits for the collector. Spans that don't fit into the queue, or that the collector doesn't
// take, are dropped, and the log says how many.
package otlp

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/transmit"
)

// Config says where spans go.
type Config struct {
	URL              string             // with its path
	Header           func() http.Header // returns a new one for each request
	Service, Version string
	Sample           float64 // the part of new traces that is recorded, 0 to 1
	Logger           *slog.Logger
}

const (
	queueBound  = 4096 // spans: those of one full settle fit
	sendEvery   = time.Second
	sendTimeout = 10 * time.Second
	stopTimeout = 2 * time.Second
	tellEvery   = time.Minute
)

// Start returns a provider whose spans go to the collector. stop sends the last ones, for up to two seconds.
func Start(c Config) (_ trace.TracerProvider, stop func()) {
	return start(c, &client{c.URL, c.Header, transmit.NewTransport(1, 4*sendEvery)})
}

func start(c Config, to otlptrace.Client) (trace.TracerProvider, func()) {
	running, giveUp := context.WithCancel(context.Background())
	s := &sender{SpanExporter: otlptrace.NewUnstarted(to), running: running, log: c.Logger}
	batcher := sdk.NewBatchSpanProcessor(s, sdk.WithMaxQueueSize(queueBound), sdk.WithBatchTimeout(sendEvery))
	provider := sdk.NewTracerProvider(
		sdk.WithSpanProcessor(queue{batcher, s}),
		sdk.WithSampler(sdk.ParentBased(sdk.TraceIDRatioBased(c.Sample))),
		sdk.WithResource(resource.NewSchemaless(attribute.String("service.name", c.Service), attribute.String("service.version", c.Version))),
	)
	return provider, sync.OnceFunc(func() {
		defer giveUp()
		defer time.AfterFunc(stopTimeout, giveUp).Stop()
		_ = provider.Shutdown(context.Background()) // the sender counts what fails
		_ = to.Stop(running)
		s.tell()
	})
}

// LogTo makes OpenTelemetry write its own messages to log, in the whole process, instead of to standard error.
func LogTo(log *slog.Logger) {
	otel.SetLogger(logr.FromSlogHandler(log.Handler()))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("OpenTelemetry reports an error", "error", err) }))
}

// queue counts the spans that the batcher would drop without a word.
type queue struct {
	sdk.SpanProcessor
	to *sender
}

func (q queue) OnEnd(span sdk.ReadOnlySpan) {
	if q.to.waiting.Add(1) > queueBound {
		q.to.waiting.Add(-1)
		q.to.dropped.Add(1)
		return
	}
	q.SpanProcessor.OnEnd(span)
}

// sender sends batches, one at a time, and logs what is dropped.
type sender struct {
	sdk.SpanExporter
	running context.Context // ends when a stop has waited long enough
	log     *slog.Logger

	waiting, dropped atomic.Int64
	cause            error // of the last batch that failed since told
	told             time.Time
}

func (s *sender) ExportSpans(_ context.Context, spans []sdk.ReadOnlySpan) error {
	defer crash.End()
	s.waiting.Add(-int64(len(spans)))
	ctx, cancel := context.WithTimeout(s.running, sendTimeout)
	defer cancel()
	if err := s.SpanExporter.ExportSpans(ctx, spans); err != nil {
		s.dropped.Add(int64(len(spans)))
		s.cause = err
	}
	if time.Since(s.told) >= tellEvery {
		s.tell()
	}
	return nil
}

// tell logs how many spans were dropped since it last did.
func (s *sender) tell() {
	n := s.dropped.Swap(0)
	if n == 0 {
		return
	}
	hint := "check tracing.url and the collector"
	if s.cause == nil {
		s.cause, hint = errors.New("spans come faster than the collector takes them"), "lower tracing.sample, "+
			"or the sampling rate of the applications that enqueue items"
	}
	s.log.Warn("spans dropped; items are delivered all the same", "spans", n, "error", s.cause, "hint", hint)
	s.cause, s.told = nil, time.Now()
}
