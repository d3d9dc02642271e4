package schedule

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// A customer that fails is held alone, and keeps its attempts. If no other works either, its pauses stay short.
func TestCustomerIsHeld(t *testing.T) {
	for othersWork, longest := range map[bool]time.Duration{true: longestPause, false: longestAlone} {
		p := newProvider()
		for range isolateAfter {
			if p.Admit("bad", p.at) != 0 {
				t.Fatal("it is held too early")
			}
			p.answer("bad", crashed)
		}
		for i := range 12 {
			p.answer("bad", crashed) // was under way, so it changes nothing
			wait := p.Admit("bad", p.at)
			if want := min(FirstPause<<i, longest); wait < want || wait > want*5/4 || p.Admit("good", p.at) != 0 {
				t.Fatalf("it waits %v, want %v for it alone", wait, want)
			}
			if p.pass(wait); othersWork {
				p.answer("good", accepted)
			}
			if p.Admit("bad", p.at) != 0 || p.Admit("bad", p.at) == 0 || p.answer("bad", crashed) != machine.Waived {
				t.Fatal("want one trial, which uses no attempt")
			}
		}
		if n, listed := p.Isolated(5, p.at); n != 1 || listed[0].Key != "bad" {
			t.Errorf("listed: %+v", listed)
		}
		if p.answer("bad", accepted); p.Holds("bad") {
			t.Error("it is held after a success")
		}
	}
}

// A customer's failures may be those of several items. The one after which it is held has the usual backoff, like all
// later ones, since the trials then set the pace.
func TestFailureThatHoldsACustomerHasTheUsualBackoff(t *testing.T) {
	p := newProvider()
	fail := func() News {
		p.pass(2 * time.Second)
		return p.Learn(Call{Key: "bad", Domain: "bad", Enqueued: p.at}, []exporter.Outcome{crashed}, p.at)
	}
	fail()
	p.pass(time.Second)
	p.answer("good", accepted)
	fail()
	if news := fail(); !news.Isolated || news.Backoff != 0 {
		t.Errorf("isolated: %v, at step %d of the backoff", news.Isolated, news.Backoff)
	}
}

// Trials share few calls, since each may last until its timeout.
func TestHeldCustomersShareTrials(t *testing.T) {
	p := newProvider()
	for i := range 4 * isolateAfter {
		p.answer(i%4, crashed)
	}
	p.pass(2 * FirstPause)
	for i := range 4 {
		if admitted := p.Admit(fmt.Sprint(i), p.at) == 0; admitted != (i < 2) {
			t.Errorf("customer %d is admitted: %v", i, admitted)
		}
	}
	p.answer(0, accepted)
	p.NotSent("1", false)
	if p.Admit("2", p.at) != 0 || p.Admit("3", p.at) != 0 {
		t.Error("want two again once the first have ended")
	}
}

// Who asks for fewer calls may mean one customer, or everybody.
func TestWhoIsRefused(t *testing.T) {
	for name, tt := range map[string]struct {
		refusal       exporter.Outcome
		worked        time.Duration // ago
		again, pauses bool
	}{
		"others have just been taken": {refusal: askedFor(0), worked: ms},
		"nobody has lately":           {refusal: askedFor(0), worked: time.Minute, pauses: true},
		"the provider means all":      {refusal: tooMany, worked: ms, pauses: true},
		"a pause is asked for":        {refusal: askedFor(second), worked: ms, pauses: true},
		"again for the same customer": {refusal: askedFor(second), worked: ms, again: true},
		"it alone isn't allowed":      {refusal: failure(exporter.Unauthorized), worked: ms, again: true},
	} {
		p := newProvider()
		if tt.again {
			p.answer("bad", tt.refusal)
			p.pass(time.Minute)
		}
		p.answer("good", accepted)
		p.pass(tt.worked)
		if p.answer("bad", tt.refusal); (p.reason() != "") != tt.pauses {
			t.Errorf("%s: paused for %q", name, p.reason())
		}
	}
}

// An item whose topic takes nothing is listed with the cause, wherever it is in its batch, and pauses nothing.
func TestBusyItemOfABatchIsListed(t *testing.T) {
	p := newProvider()
	busy := exporter.Outcome{Kind: exporter.Retry, Health: exporter.Busy, Cost: machine.Unsent, Detail: "no topic orders"}
	for other := range int64(10) {
		p.LearnItems(Call{}, []machine.Item{{ID: other}, {ID: 99}}, []exporter.Outcome{accepted, busy}, p.at)
	}
	if n, listed := p.Isolated(1, p.at); n != 1 || listed[0].Detail != busy.Detail || p.MayBeDown() || p.reason() != "" {
		t.Errorf("listed: %+v; paused for %q", listed, p.reason())
	}
	p.LearnItems(Call{}, []machine.Item{{ID: 98}, {ID: 99}}, []exporter.Outcome{accepted, accepted}, p.at)
	if n, _ := p.Isolated(1, p.at); n != 0 {
		t.Error("it is listed after it was accepted")
	}
}

// A full lane ends one call if the provider is silent, and all but a quarter once a later call has had its response.
func TestHangingCallsAreEnded(t *testing.T) {
	p := newProvider()
	cancelled := 0
	for range p.Limit() {
		p.TakeSlot()
		p.CallBegan(p.at, func() { cancelled++ })
	}
	p.pass(2*second - ms)
	if p.Room(p.at.Add(time.Hour)); cancelled != 0 {
		t.Fatalf("%d calls are ended early", cancelled)
	}
	if p.pass(ms); cancelled != 1 {
		t.Fatalf("%d calls are ended in silence, want 1", cancelled)
	}
	p.CallEnded(p.CallBegan(p.at, nil), true, p.at)
	if p.pass(ProbeEvery); cancelled != 24 {
		t.Errorf("%d of 32 calls are ended, want 24", cancelled)
	}
}

// Customers whose failures have paused the lane are all listed once another has worked. That includes the one whose
// failure began the pause: with fewer, weir status would report an outage.
func TestCustomersThatPauseTheLaneAreListed(t *testing.T) {
	p := newProvider()
	for customer := range outageAfter {
		p.answer(customer, crashed)
	}
	p.pass(2 * second)
	if n, _ := p.Isolated(0, p.at); n != 0 || p.reason() != Unreachable {
		t.Fatalf("paused for %q, with %d customers listed; want an outage", p.reason(), n)
	}
	p.answer("good", accepted)
	p.pass(2 * second)
	for customer := range outageAfter {
		p.answer(outageAfter+customer, crashed)
	}
	if n, _ := p.Isolated(0, p.at); n != outageAfter || p.reason() != Unreachable {
		t.Errorf("paused for %q, with %d customers listed; want the first %d", p.reason(), n, outageAfter)
	}
}
