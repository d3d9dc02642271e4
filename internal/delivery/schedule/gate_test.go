package schedule

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// provider drives the flow of a billing provider's lane by hand.
type provider struct {
	*Flow
	at time.Time
}

func newProvider() *provider {
	return &provider{Flow: NewFlow(exporter.Limits{Concurrency: 32, Batch: 1, Timeout: 30 * second}), at: time.Unix(1e9, 0)}
}

// answer ends a call for a customer, and returns what it costs.
func (p *provider) answer(customer any, o exporter.Outcome) machine.Cost {
	outcomes := []exporter.Outcome{o}
	p.Learn(Call{Key: fmt.Sprint(customer), Domain: fmt.Sprint(customer)}, outcomes, p.at)
	return outcomes[0].Cost
}

func (p *provider) reason() string {
	reason, _ := p.Paused(p.at)
	return reason
}

func (p *provider) pass(d time.Duration) {
	p.at = p.at.Add(d)
	p.Advance(p.at)
}

// await checks that nothing may be claimed for a time, and returns the permit after it.
func (p *provider) await(t *testing.T, want time.Duration) Permit {
	t.Helper()
	got := p.Room(p.at).Again.Sub(p.at)
	if got < want || got > want*5/4 {
		t.Fatalf("the lane waits %v, want %v and up to a quarter", got, want)
	}
	p.pass(got)
	return p.Room(p.at)
}

func failure(health exporter.Health) exporter.Outcome {
	return exporter.Outcome{Kind: exporter.Retry, Health: health}
}

func askedFor(pause time.Duration) exporter.Outcome {
	return exporter.Outcome{Kind: exporter.Retry, Health: exporter.RateLimited, Pause: pause, After: pause}
}

func TestLaneProbesAfterFailuresInARow(t *testing.T) {
	for health, needed := range map[exporter.Health]int{exporter.Unreachable: 5, exporter.Blocked: 50, exporter.Unauthorized: 1} {
		p := newProvider()
		for range 3 {
			p.answer("good", accepted)
			p.pass(second)
			for i := range 2 * (needed - 1) {
				p.answer(i/2, failure(health))
			}
			if p.reason() != "" {
				t.Fatalf("health %d: paused by %d customers", health, needed-1)
			}
		}
		p.answer("last", failure(health))
		began := p.at
		for range 100 {
			gap := max(ProbeEvery, min(p.at.Sub(began)/4, 2*second))
			if permit := p.await(t, gap); !permit.Probe || permit.Items != 1 || p.Room(p.at) != permit {
				t.Fatalf("health %d: want one probe, however often it asks, got %+v", health, permit)
			}
			p.TakeSlot()
			p.answer("last", failure(health))
			p.FreeSlot()
		}
		if p.CancelProbe(); !p.Room(p.at).Probe {
			t.Error("a probe that wasn't sent delays the next")
		}
		if p.answer("good", accepted); p.Room(p.at).Items != 32 || p.reason() != "" {
			t.Errorf("health %d: after a success, %+v", health, p.Room(p.at))
		}
	}
}

// Of calls that fail at the same moment, no more count than it takes to notice the outage.
func TestFailuresAtTheSameMoment(t *testing.T) {
	p := newProvider()
	var counted atomic.Int32
	var calls sync.WaitGroup
	for customer := range 50 {
		calls.Go(func() {
			if p.answer(customer, crashed) == machine.Counted {
				counted.Add(1)
			}
		})
	}
	calls.Wait()
	if n := counted.Load(); n != outageAfter {
		t.Errorf("%d failures count, want %d", n, outageAfter)
	}
}

func TestWaitDoublesUntilASuccess(t *testing.T) {
	p := newProvider()
	for i := range 10 {
		for range 20 { // a storm of them is one
			p.answer("k", tooMany)
		}
		if permit := p.await(t, min(ProbeEvery<<i, tooMany.After)); permit.Items == 0 || permit.Probe || p.reason() != "" {
			t.Fatalf("after the wait: %+v, %q", permit, p.reason())
		}
	}
	p.answer("k", accepted)
	p.answer("k", tooMany)
	p.await(t, ProbeEvery)
}

// A long pause that may be asked of one customer stops the others for a moment, and twice as long whenever another is
// refused too. The customer waits to its end.
func TestAskedForALongPause(t *testing.T) {
	p := newProvider()
	for i := range 14 {
		p.answer(i, askedFor(time.Hour))
		if permit := p.await(t, min(ProbeEvery<<i, longestPause)); permit.Items != 1 {
			t.Fatalf("want a single item, got %+v", permit)
		}
	}
	p.answer("good", accepted)
	if n, _ := p.Isolated(0, p.at); p.reason() != "" || n != 14 || p.Asked("0", "", p.at) < 30*time.Minute {
		t.Errorf("paused for %q, with %d customers listed; want only those 14 to wait", p.reason(), n)
	}
	forAll := askedFor(time.Hour)
	forAll.All = true
	p.answer("good", forAll)
	p.answer("other", crashed)
	p.await(t, time.Hour)
}

func TestRetryNowEndsAllWaits(t *testing.T) {
	p := newProvider()
	for range isolateAfter {
		p.answer("held", crashed)
	}
	p.answer("asked", askedFor(time.Hour))
	p.RetryNow()
	if p.Room(p.at).Items == 0 || p.Admit("held", p.at) != 0 || p.Asked("asked", "", p.at) != 0 {
		t.Error("the lane or a customer still waits")
	}
}

// Relays that get the same pause at the same moment don't return together.
func TestRelaysReturnApart(t *testing.T) {
	for _, o := range []exporter.Outcome{tooMany, crashed, failure(exporter.Unauthorized)} {
		const relays = 400
		var quarters [4]int
		for range relays {
			p := newProvider()
			for customer := range outageAfter {
				p.answer(customer, o)
			}
			earliest := p.at.Add(ProbeEvery)
			p.await(t, ProbeEvery)
			quarters[min(p.at.Sub(earliest)/(ProbeEvery/16), 3)]++
		}
		if min(quarters[0], quarters[1], quarters[2], quarters[3]) < relays/8 {
			t.Errorf("%+v: they return in the quarters of the jitter as %v", o, quarters)
		}
	}
}

// Whatever outcomes come in whatever order, the limit keeps its bounds, and the lane sends again in the end.
func TestFlowIsNeverStuck(t *testing.T) {
	outcomes := []exporter.Outcome{
		accepted, accepted, accepted, crashed, unavailable, gatewayLate, forbidden, tooMany, inASecond, askedFor(time.Hour),
		failure(exporter.Busy), failure(exporter.Blocked), failure(exporter.NotCalled),
	}
	r := rand.New(rand.NewPCG(1, 2))
	for _, limits := range []exporter.Limits{webhookLimits, kafkaLimits, stripeLimits} {
		p := newProvider()
		p.Flow = NewFlow(limits)
		for range 1000 {
			p.pass(2 * longestPause)
			if p.Room(p.at).Items == 0 {
				t.Fatalf("nothing is in flight, and nothing may be claimed: %+v", p.gate)
			}
			calls := p.Limit()
			for range calls {
				p.TakeSlot()
			}
			for range calls {
				key := fmt.Sprint(r.IntN(9))
				p.pass(time.Duration(r.IntN(200)) * ms)
				p.Learn(Call{Key: key, Domain: key, Took: limits.Timeout >> r.IntN(8)}, []exporter.Outcome{outcomes[r.IntN(len(outcomes))]}, p.at)
				p.FreeSlot()
				if n := p.Limit(); n < 1 || n > limits.Concurrency {
					t.Fatalf("the limit is %d of %d", n, limits.Concurrency)
				}
			}
		}
	}
}
