package tracing_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/tracing"
)

const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-"

func accepted() relay.Attempt {
	from := func(s int64) relay.Interval { return relay.Interval{Began: time.Unix(s, 0), Ended: time.Unix(s+1, 0)} }
	return relay.Attempt{
		Item: machine.Item{Exporter: "x", Traceparent: parent + "01"}, Outcome: exporter.Outcome{Kind: exporter.Accepted}, State: machine.Accepted,
		Claim: from(1), Call: from(3), Settle: from(5),
	}
}

func TestSpans(t *testing.T) {
	const root = "claim 1-2, call 3-4, settle 5-6, deliver x 1-6"
	const child = root + " of 00f067aa0ba902b7"
	for name, tt := range map[string]struct {
		change func(*relay.Attempt)
		want   string
	}{
		"accepted":      {func(*relay.Attempt) {}, child},
		"unknown flags": {func(a *relay.Attempt) { a.Item.Traceparent = parent + "09" }, child},
		"later version": {func(a *relay.Attempt) { a.Item.Traceparent = "cc" + parent[2:] + "01-more" }, child},
		"not sampled":   {func(a *relay.Attempt) { a.Item.Traceparent = parent + "00" }, ""},
		"invalid":       {func(a *relay.Attempt) { a.Item.Traceparent = parent }, root},
		"no trace":      {func(a *relay.Attempt) { a.Item.Traceparent = "" }, root},
		"too late":      {func(a *relay.Attempt) { a.State = "" }, child + " unsettled"},
		"retried": {func(a *relay.Attempt) {
			a.State, a.Outcome = machine.Pending, exporter.Outcome{Kind: exporter.Retry, Code: "http_503", Detail: "private"}
		}, child + " http_503"},
		"no code":     {func(a *relay.Attempt) { a.State, a.Outcome.Kind = machine.Rejected, exporter.Rejected }, child + " rejected"},
		"handed back": {func(a *relay.Attempt) { a.State, a.Call = machine.Pending, relay.Interval{} }, strings.Replace(child, "call 3-4, ", "", 1)},
	} {
		spans := tracetest.NewSpanRecorder()
		hooks := tracing.Hooks(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)))
		a := accepted()
		if tt.change(&a); a.State == "" {
			hooks.OnUnsettled(a)
		} else {
			hooks.OnSettled(a)
		}
		var got []string
		for _, s := range spans.Ended() {
			text := fmt.Sprintf("%s %d-%d", s.Name(), s.StartTime().Unix(), s.EndTime().Unix())
			if s.Parent().IsRemote() {
				text += " of " + s.Parent().SpanID().String()
			}
			got = append(got, strings.TrimSpace(text+" "+s.Status().Description))
		}
		if strings.Join(got, ", ") != tt.want {
			t.Errorf("%s: want %s, got %q", name, tt.want, got)
		}
	}
}
