package schedule

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// This file simulates relays, their table and a receiver in virtual time. Each relay has a real Flow, and uses it as a
// lane does.

const tick = 50 * time.Millisecond

// receiver describes a destination. It goes on working for clients who have left.
type receiver struct {
	workers  int
	service  time.Duration // of one item
	spread   float64       // by which part the service time varies, up and down
	shares   bool          // all requests share the workers, so each gets slower with their number
	holds    int           // the most requests that it works on or queues; 0: any number
	refusal  exporter.Outcome
	proxy    time.Duration // after which a proxy responds with 504; 0: there is none
	distance time.Duration // the round trip

	// From slowFrom to slowUntil, the service time is slow instead.
	slow, slowFrom, slowUntil time.Duration
	// fault may respond in the receiver's place.
	fault func(item int, at time.Duration) *exporter.Outcome
}

var (
	unavailable = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_503"}
	crashed     = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_500"}
	gatewayLate = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_504"}
	timedOut    = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "timeout"}
	tooMany     = exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.RateLimited, Cost: machine.Waived, Code: "http_429", All: true, After: 30 * time.Second,
	}
	givenUp = exporter.Outcome{Kind: exporter.Retry, Health: exporter.NotCalled, Cost: machine.Waived, Code: "timeout", After: FirstPause}
	// noResponse is the fault of a receiver that neither works on a request nor responds.
	noResponse = exporter.Outcome{}
)

// The default limits of some destinations.
var (
	webhookLimits = exporter.Limits{Concurrency: 32, Initial: 1, Batch: 1, Timeout: 15 * time.Second}
	stripeLimits  = exporter.Limits{Concurrency: 64, Batch: 1, Rate: 475, Timeout: 30 * time.Second}
	kafkaLimits   = exporter.Limits{Concurrency: 4, Batch: 500, Timeout: 15 * time.Second}
	batchLimits   = exporter.Limits{Concurrency: 8, Batch: 100, Timeout: 30 * time.Second}
)

type simItem struct {
	id       int
	key      string
	next     *simItem // in its line
	enqueued time.Duration
	due      time.Duration
	accepted time.Duration // 0 until it is
	attempts int           // that have counted
	taken    int           // how often the receiver has taken it in
}

type simCall struct {
	relay    *simRelay
	items    []*simItem
	began    time.Duration
	probe    bool
	flight   *flight
	hung     bool
	work     float64 // what is left, in service times
	response *exporter.Outcome
	arrives  time.Duration // when the response does
}

type simRelay struct {
	*Flow
	starts time.Duration
}

type simulation struct {
	receiver
	limits exporter.Limits
	random *rand.Rand
	relays []*simRelay
	at     time.Duration

	items []*simItem
	open  int        // items that aren't accepted
	ready []*simItem // due, and first in their lines
	later []*simItem // not due yet
	calls []*simCall // that a relay waits for
	queue []*simCall // that the receiver works on, or will

	sent, refused int           // items in requests
	paused        time.Duration // how long any relay was
}

func newSimulation(limits exporter.Limits, relays int, r receiver) *simulation {
	s := &simulation{receiver: r, limits: limits, random: rand.New(rand.NewPCG(1, 2))}
	for i := range relays {
		flow := NewFlow(limits)
		flow.Stretch()
		s.relays = append(s.relays, &simRelay{Flow: flow, starts: time.Duration(i) * 300 * time.Millisecond})
	}
	return s
}

// enqueue adds n items at a time. If keys is above 0, they wait in so many lines.
func (s *simulation) enqueue(at time.Duration, n, keys int) {
	last := map[string]*simItem{}
	for i := range n {
		it := &simItem{id: len(s.items), enqueued: at, due: at}
		if keys > 0 {
			it.key = fmt.Sprint("key", i%keys)
		}
		if before := last[it.key]; before != nil && keys > 0 {
			before.next = it
		} else {
			s.later = append(s.later, it)
		}
		last[it.key] = it
		s.items = append(s.items, it)
		s.open++
	}
}

func (s *simulation) now() time.Time { return time.Unix(1e9, 0).Add(s.at) }

// run goes on until all items are accepted, or until a time.
func (s *simulation) run(until time.Duration) {
	for ; s.open > 0 && s.at < until; s.at += tick {
		s.work()
		s.endCalls()
		s.wake()
		for _, r := range s.relays {
			s.recheck(r)
			for s.at >= r.starts && s.claim(r) {
			}
		}
		if slices.ContainsFunc(s.relays, func(r *simRelay) bool { return r.paused() != "" }) {
			s.paused += tick
		}
	}
}

// recheck resumes a paused relay that has sent nothing for a while, as a lane does if its check passes. A receiver without
// a fault passes at once, however long its queue is.
func (s *simulation) recheck(r *simRelay) {
	const every = 15 * time.Second
	if s.fault != nil || s.at%every != 0 || s.now().Sub(r.lastSent) < every {
		return
	}
	_, calls := r.Held()
	if reason, next := r.Paused(s.now()); reason != "" && !next.After(s.now()) && calls == 0 {
		r.Resume()
	}
}

// work lets the receiver work for a tick.
func (s *simulation) work() {
	service := s.service
	if s.at >= s.slowFrom && s.at < s.slowUntil {
		service = s.slow
	}
	progress := float64(tick) / float64(max(service, 1))
	served := s.queue[:min(len(s.queue), s.workers)]
	if s.shares && len(s.queue) > s.workers {
		served = s.queue
		progress *= float64(s.workers) / float64(len(s.queue))
	}
	for _, c := range served {
		c.work -= progress
		if c.work <= 1e-9 {
			s.respond(c, exporter.Outcome{Kind: exporter.Accepted})
		}
	}
	s.queue = slices.DeleteFunc(s.queue, func(c *simCall) bool { return c.work <= 1e-9 })
}

func (s *simulation) respond(c *simCall, o exporter.Outcome) {
	c.response = &o
	c.arrives = s.at + s.distance
}

func (s *simulation) endCalls() {
	s.calls = slices.DeleteFunc(s.calls, func(c *simCall) bool {
		switch took := s.at - c.began; {
		case c.hung:
			s.end(c, givenUp)
		case c.response != nil && s.at >= c.arrives:
			s.end(c, *c.response)
		case s.proxy > 0 && took >= s.proxy:
			s.end(c, gatewayLate)
		case took >= s.limits.Timeout:
			s.end(c, timedOut)
		default:
			return false
		}
		return true
	})
}

// wake makes the items ready whose time has come.
func (s *simulation) wake() {
	s.later = slices.DeleteFunc(s.later, func(it *simItem) bool {
		if it.due <= s.at {
			s.ready = append(s.ready, it)
		}
		return it.due <= s.at
	})
}

// end lets a relay learn from a call, and settles its items.
func (s *simulation) end(c *simCall, o exporter.Outcome) {
	first := c.items[0]
	if c.flight != nil {
		c.relay.CallEnded(c.flight, o.Health == exporter.Healthy, s.now())
	}
	call := Call{Key: first.key, Domain: first.key, Took: s.at - c.began, Probe: c.probe, Hung: c.hung}
	call.Enqueued = s.now().Add(first.enqueued - s.at)
	if first.key == "" {
		call.Domain = fmt.Sprint("item", first.id)
	}
	outcomes := slices.Repeat([]exporter.Outcome{o}, len(c.items))
	c.relay.Learn(call, outcomes, s.now())
	c.relay.Done(make([]machine.Item, len(c.items)))
	c.relay.FreeSlot()
	for i, it := range c.items {
		if o.Kind == exporter.Accepted {
			it.accepted = s.at
			s.open--
			if it.next != nil {
				s.ready = append(s.ready, it.next)
			}
			continue
		}
		s.later = append(s.later, it)
		failures := 1
		if outcomes[i].Cost == machine.Counted {
			it.attempts++
			failures = it.attempts
		}
		it.due = s.at + cmp.Or(outcomes[i].After, machine.DefaultPolicy().Backoff(failures))
	}
}

// claim lets a relay send what its flow permits, and reports whether it has sent anything.
func (s *simulation) claim(r *simRelay) bool {
	permit := r.Room(s.now())
	var items []*simItem
	if permit.Probe && len(s.ready) > 0 { // as Queue.ChooseProbe does: the newest item, and not the latest retry
		newest := slices.MaxFunc(s.ready, func(a, b *simItem) int { return cmp.Compare(a.id, b.id) })
		items = append(items, newest)
		s.ready = slices.DeleteFunc(s.ready, func(it *simItem) bool { return it == newest })
	}
	for len(items) < permit.Items && len(s.ready) > 0 {
		it := s.ready[0]
		s.ready = s.ready[1:]
		if wait := r.Admit(it.key, s.now()); wait > 0 {
			it.due = s.at + wait
			s.later = append(s.later, it)
		} else {
			items = append(items, it)
		}
	}
	if permit.Probe && len(items) == 0 {
		r.CancelProbe()
	}
	if permit.Items > 0 {
		r.Claimed(make([]machine.Item, len(items)))
	}
	for batch := range slices.Chunk(items, s.limits.Batch) {
		s.send(&simCall{relay: r, items: batch, began: s.at, probe: permit.Probe})
	}
	return len(items) > 0
}

func (s *simulation) send(c *simCall) {
	c.relay.TakeSlot()
	c.relay.Token(s.now())
	if s.limits.Batch == 1 {
		c.flight = c.relay.CallBegan(s.now(), func() { c.hung = true })
	}
	s.calls = append(s.calls, c)
	s.sent += len(c.items)
	if s.fault != nil {
		if o := s.fault(c.items[0].id, s.at); o != nil {
			if o != &noResponse {
				s.respond(c, *o)
			}
			return
		}
	}
	if s.holds > 0 && len(s.queue) >= s.holds {
		s.refused += len(c.items)
		s.respond(c, s.refusal)
		return
	}
	for _, it := range c.items {
		it.taken++
	}
	c.work = float64(len(c.items)) * (1 + s.spread*(2*s.random.Float64()-1))
	s.queue = append(s.queue, c)
}

// repeats returns how many items the receiver has taken in more than once.
func (s *simulation) repeats() (n int) {
	for _, it := range s.items {
		if it.taken > 1 {
			n++
		}
	}
	return n
}
