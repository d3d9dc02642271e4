package relay

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

func TestBadExporters(t *testing.T) {
	tests := map[string]struct {
		deliver func(context.Context, []machine.Item) []exporter.Outcome
		code    string
	}{
		"panics":  {func(context.Context, []machine.Item) []exporter.Outcome { panic("oh") }, "exporter_panic"},
		"nothing": {func(context.Context, []machine.Item) []exporter.Outcome { return nil }, "exporter_answer"},
		"too few": {func(_ context.Context, i []machine.Item) []exporter.Outcome { return all(exporter.Accepted, i[1:]) }, "exporter_answer"},
		"too many": {func(_ context.Context, i []machine.Item) []exporter.Outcome {
			return append(all(exporter.Accepted, i), exporter.Outcome{})
		}, "exporter_answer"},
		"no kind":      {func(_ context.Context, i []machine.Item) []exporter.Outcome { return all(0, i) }, "exporter_answer"},
		"unknown kind": {func(_ context.Context, i []machine.Item) []exporter.Outcome { return all(200, i) }, "exporter_answer"},
		"runtime error": {func(_ context.Context, i []machine.Item) []exporter.Outcome {
			return all(exporter.Accepted, i[:1+len(i)])
		}, "exporter_panic"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := loose(t, &scripted{exporter.Limits{Concurrency: 2, Batch: 2, Timeout: time.Second}, tt.deliver})
				l.sender.send(t.Context(), claimOf(items("a", "b")))
				l.sender.awaitIdle(t.Context())
				synctest.Wait()
				got := settled(l)
				if len(got) != 2 {
					t.Fatalf("want 2 outcomes, got %d", len(got))
				}
				for _, s := range got {
					if s.outcome.Kind != exporter.Retry || s.outcome.Code != tt.code || s.outcome.Cost != machine.Counted {
						t.Errorf("want a counted retry by %s, got %+v", tt.code, s.outcome)
					}
				}
				idle(t, l)
			})
		})
	}
}

func TestKeyThatPanicsIsNone(t *testing.T) {
	l := loose(t, keyed{&scripted{exporter.Limits{Concurrency: 2, Batch: 1, Timeout: time.Second},
		func(_ context.Context, items []machine.Item) []exporter.Outcome { return all(exporter.Rejected, items) }}})
	l.sender.send(t.Context(), claimOf(items("panic")))
	l.sender.awaitIdle(t.Context())
	if got := settled(l); len(got) != 1 || got[0].outcome.Kind != exporter.Rejected {
		t.Errorf("want what the exporter says of it, got %+v", got)
	}
}

// A call that outlasts its lease would race with the relay that takes the item over.
func TestNothingIsSentUnderAnEndingLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := loose(t, &scripted{exporter.Limits{Concurrency: 3, Batch: 2, Timeout: time.Second},
			func(context.Context, []machine.Item) []exporter.Outcome { t.Error("it was sent"); return nil }})
		c := claimOf(items("a", "b", "c"))
		c.until = time.Now().Add(time.Second - 1)
		l.sender.send(t.Context(), c)
		l.sender.awaitIdle(t.Context())
		synctest.Wait()
		got := settled(l)
		if len(got) != 3 {
			t.Fatalf("want 3 handed back, got %d", len(got))
		}
		for _, s := range got {
			if s.outcome.Cost != machine.Unsent || s.outcome.After < time.Second {
				t.Errorf("want it handed back and not at once, got %+v", s.outcome)
			}
		}
		idle(t, l)
	})
}

func TestExhaustedIsDoubtedNotSent(t *testing.T) {
	l := loose(t, &scripted{exporter.Limits{Concurrency: 3, Batch: 2, Timeout: time.Second},
		func(context.Context, []machine.Item) []exporter.Outcome { t.Error("it was sent"); return nil }})
	many := items("a", "b")
	many[0].Attempts = machine.DefaultPolicy().MaxAttempts + 1
	many[1].PastHorizon = true
	l.sender.send(t.Context(), claimOf(many))
	for _, s := range settled(l) {
		if s.outcome.Kind != exporter.Uncertain || s.outcome.Code != "exhausted" {
			t.Errorf("want it doubted, got %+v", s.outcome)
		}
	}
	idle(t, l)
}
