package schedule

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// A billing provider's lane probes at most 30 times in any 30 s of an outage, and never rests for over 2.5 s.
func TestProbesOfAProviderSlowDown(t *testing.T) {
	for _, health := range []exporter.Health{exporter.Unreachable, exporter.Unauthorized} {
		p := newProvider()
		for customer := range outageAfter {
			p.answer(customer, failure(health))
		}
		began := p.at
		early := 0
		for p.at.Sub(began) < time.Hour {
			rest := p.Room(p.at).Again.Sub(p.at)
			if rest < ProbeEvery || rest > longestProbeGap*5/4 {
				t.Fatalf("health %d: after %v, the lane rests for %v", health, p.at.Sub(began), rest)
			}
			p.pass(rest)
			p.TakeSlot()
			p.answer("any", failure(health))
			p.FreeSlot()
			if p.at.Sub(began) <= 30*second {
				early++
			}
		}
		if outageAfter+early > 30 {
			t.Errorf("health %d: %d calls in the first 30 s", health, outageAfter+early)
		}
	}
}
