package relay

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

type probed struct {
	*provider
	err error
}

func (p *probed) Probe(context.Context) error { return p.err }

// Without items, a pause ends when the provider passes a check, and not before.
func TestPauseEndsWithoutItems(t *testing.T) {
	p := &probed{provider: newProvider(), err: errors.New("the key has expired")}
	l := loose(t, p)
	refused := []exporter.Outcome{{Kind: exporter.Retry, Health: exporter.Unauthorized}}
	l.flow.Learn(schedule.Call{}, refused, time.Now().Add(-time.Hour))
	for _, want := range []string{schedule.Unauthorized, ""} {
		l.sender.recheck(t.Context())
		if got, _ := l.flow.Paused(time.Now()); got != want {
			t.Errorf("after a check with the error %v: paused is %q, want %q", p.err, got, want)
		}
		p.err = nil
	}
}

// A key stays isolated only while an item that it may have failed with is open.
func TestIsolationEndsWithItsItems(t *testing.T) {
	flow := loose(t, newProvider()).flow
	failed := time.Now()
	for range 3 {
		flow.Learn(schedule.Call{Key: "a", Domain: "a"}, []exporter.Outcome{{Kind: exporter.Retry, Health: exporter.Unreachable}}, failed)
	}
	flow.ForgetFailures(failed.Add(-time.Second), failed.Add(time.Hour))
	if !flow.Holds("a") {
		t.Error("the key is forgotten while its item may be open")
	}
	flow.ForgetFailures(failed.Add(time.Second), failed.Add(time.Hour))
	if flow.Holds("a") {
		t.Error("the key is isolated although its items are settled")
	}
}
