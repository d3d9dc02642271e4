package relay

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// A lane's pace is that of the last minute; what was last stays known.
func TestPace(t *testing.T) {
	now := time.Now()
	var p pace
	if s := p.status(now); s.PerSecond != 0 || s.Latency != nil || s.LastSuccess != nil || s.LastFailure != nil {
		t.Errorf("at the beginning: %+v", s)
	}
	item := machine.Item{ID: 7, InsertedAt: now.Add(-3 * time.Second), ClaimedAt: now.Add(-2 * time.Second)}
	call := func(o exporter.Outcome, claimed, ended time.Time) {
		p.on(callEnded{items: []machine.Item{item}, outcomes: []exporter.Outcome{o}, claimed: claimed, at: ended})
	}
	for i := range 10 { // one a second, each a second in the table and half a second on its way
		at := now.Add(time.Duration(i) * time.Second)
		call(exporter.Outcome{Kind: exporter.Accepted}, at.Add(-500*time.Millisecond), at)
	}
	at := now.Add(10 * time.Second)
	call(exporter.Outcome{Kind: exporter.Rejected, Code: "no"}, at, at)
	s := p.status(at)
	if s.PerSecond != 1 || s.Latency == nil || *s.Latency != 1.5 || !s.LastSuccess.Equal(at.Add(-time.Second)) {
		t.Errorf("got %+v", s)
	}
	if f := s.LastFailure; f == nil || *f != (Failure{At: at, Item: 7, Outcome: "rejected", Code: "no"}) {
		t.Errorf("got %+v", f)
	}
	if s := p.status(at.Add(2 * time.Minute)); s.PerSecond != 0 || s.Latency != nil || s.LastSuccess == nil || s.LastFailure == nil {
		t.Errorf("two minutes later: %+v", s)
	}
}
