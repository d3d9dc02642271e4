package schedule

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/due/queue"
	"github.com/weir-relay/weir/machine"
)

// This file simulates relays, their table and a receiver, from one event to the next. Each relay has a real Flow and a real
// Queue, and uses them as a lane does.

const (
	ms     = time.Millisecond
	second = time.Second
	many   = 1 << 20 // workers

	roundTrip = 5 * ms // the least time of a call, with its claim
)

// receiver describes a destination. It goes on working for clients who have left.
type receiver struct {
	workers  int
	service  time.Duration // of one item
	spread   float64       // by which part the service time varies, up and down
	shares   bool          // all requests share the workers, so each gets slower with their number
	holds    int           // the most requests that it works on or queues; 0: any number
	refusal  exporter.Outcome
	rate     int           // the most requests that it takes in each second; 0: any number
	proxy    time.Duration // after which a proxy responds with 504; 0: there is none
	distance time.Duration // the round trip
	cold     time.Duration // it begins no work before

	// From slowFrom to slowUntil, the service time is slow instead.
	slow, slowFrom, slowUntil time.Duration
	// fault may respond in the receiver's place, after faultTakes.
	fault      func(item int, at time.Duration) *exporter.Outcome
	faultTakes time.Duration
}

var (
	accepted    = exporter.Outcome{Kind: exporter.Accepted}
	unavailable = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_503"}
	crashed     = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_500"}
	gatewayLate = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "http_504"}
	timedOut    = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "timeout"}
	unconnected = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Cost: machine.Unsent, Code: "unreachable"}
	forbidden   = exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unauthorized, Cost: machine.Waived, Code: "http_403"}
	tooMany     = exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.RateLimited, Cost: machine.Waived, Code: "http_429", All: true, After: 30 * second,
	}
	inASecond = exporter.Outcome{
		Kind: exporter.Retry, Health: exporter.RateLimited, Cost: machine.Waived, Code: "http_429", All: true, After: second, Pause: second,
	}
	// noResponse is the fault of a receiver that neither works on a request nor responds.
	noResponse = exporter.Outcome{Code: "silence"}
)

// The default limits of some destinations.
var (
	webhookLimits = exporter.Limits{Concurrency: 32, Initial: 3, Batch: 1, Timeout: 15 * second}
	stripeLimits  = exporter.Limits{Concurrency: 64, Batch: 1, Rate: 475, Timeout: 30 * second}
	kafkaLimits   = exporter.Limits{Concurrency: 4, Batch: 500, Timeout: 15 * second}
	batchLimits   = exporter.Limits{Concurrency: 8, Batch: 100, Timeout: 30 * second}
)

type simItem struct {
	id       int
	key      string
	tenant   string
	service  time.Duration     // 0: the receiver's
	poison   *exporter.Outcome // what it always gets; nil for a healthy item
	enqueued time.Duration

	next     *simItem // in its line
	due      bool
	tried    bool          // a call for it may have arrived
	accepted time.Duration // 0 until it is
	attempts int           // that have counted
	taken    int           // how often the receiver has taken it in
}

func (it *simItem) name() string  { return strconv.Itoa(it.id) }
func (it *simItem) turn() string  { return cmp.Or(it.key, it.party()) }
func (it *simItem) party() string { return queue.Unkeyed(it.tenant) }

type simCall struct {
	relay *simRelay
	items []*simItem
	began time.Duration
	probe bool
	ended bool

	follows *refusal
}

type simRelay struct {
	*Flow
	queue *queue.Queue
	busy  map[string]bool // keys with a call in flight
	alarm time.Duration   // when it asks its flow again
}

type event struct {
	at time.Duration
	do func()
}

type simulation struct {
	receiver
	limits    exporter.Limits
	fixed     int  // if set, each relay makes so many calls at once, whatever happens
	unordered bool // the items of a key don't wait in a line
	random    *rand.Rand
	relays    []*simRelay
	at        time.Duration
	events    []event // the next one is last

	items   []*simItem
	lines   map[string]*simItem // the last item of each
	tenants map[string]bool
	open    int // healthy items that aren't accepted

	working  int
	queue    []*simCall // that wait for a worker
	admitted map[time.Duration]int

	sent, refused int           // items in requests
	late          int           // calls that the receiver has finished after their timeout
	paused        time.Duration // how long any relay was
}

func newSimulation(limits exporter.Limits, relays int, r receiver) *simulation {
	s := &simulation{
		receiver: r, limits: limits, random: rand.New(rand.NewPCG(1, 2)),
		lines: map[string]*simItem{}, tenants: map[string]bool{}, admitted: map[time.Duration]int{},
	}
	for range relays {
		flow := NewFlow(limits)
		flow.Stretch()
		flow.jitter = s.jitter
		s.relays = append(s.relays, &simRelay{Flow: flow, queue: queue.New(queue.Bound), busy: map[string]bool{}})
	}
	return s
}

// jitter is machine.Jitter with the simulation's seed.
func (s *simulation) jitter(d time.Duration) time.Duration {
	return d + time.Duration(s.random.Int64N(int64(d)/4+1))
}

func (s *simulation) now() time.Time { return time.Unix(1e9, 0).Add(s.at) }

func (s *simulation) after(d time.Duration, do func()) {
	at := s.at + max(d, 0)
	i := sort.Search(len(s.events), func(i int) bool { return s.events[i].at <= at })
	s.events = slices.Insert(s.events, i, event{at: at, do: do})
}

// enqueue adds n items at a time. If keys is above 0, they wait in so many lines.
func (s *simulation) enqueue(at time.Duration, n, keys int) {
	items := make([]simItem, n)
	for i := range items {
		items[i].enqueued = at
		if keys > 0 {
			items[i].key = "key" + strconv.Itoa(i%keys)
		}
	}
	s.add(items...)
}

// add adds items, which are sorted by the time at which they are enqueued.
func (s *simulation) add(items ...simItem) {
	first := len(s.items)
	for _, it := range items {
		it.id = len(s.items)
		s.tenants[it.tenant] = true
		s.items = append(s.items, &it)
		if it.poison == nil {
			s.open++
		}
	}
	s.commit(s.items[first:])
}

func (s *simulation) commit(items []*simItem) {
	for i, it := range items {
		if it.enqueued > s.at {
			s.after(it.enqueued-s.at, func() { s.commit(items[i:]) })
			return
		}
		before := s.lines[it.key]
		s.lines[it.key] = it
		if it.key == "" || s.unordered || before == nil || before.accepted > 0 {
			s.wake(it)
		} else {
			before.next = it
		}
	}
}

func (s *simulation) wake(it *simItem) {
	it.due = true
	for _, r := range s.relays {
		w := queue.Wake{ID: int64(it.id), Tenant: it.party(), Enqueued: s.now().Add(it.enqueued - s.at)}
		w.Retry = it.tried
		if s.fixed > 0 {
			w.Retry = it.key == "" && it.attempts > 0
		}
		r.queue.Turn(it.turn(), w)
	}
}

// run goes on until all healthy items are accepted, or until a time.
func (s *simulation) run(until time.Duration) {
	for s.open > 0 && s.at < until {
		first := s.random.IntN(len(s.relays))
		for i := range s.relays {
			for s.claim(s.relays[(first+i)%len(s.relays)]) {
			}
		}
		next := event{at: until, do: func() {}}
		if last := len(s.events) - 1; last >= 0 && s.events[last].at <= until {
			next = s.events[last]
			s.events = s.events[:last]
		}
		if s.fixed == 0 && s.pausedFor() != "" {
			s.paused += next.at - s.at
		}
		s.at = next.at
		next.do()
	}
}

// pausedFor returns why any relay is paused, or "".
func (s *simulation) pausedFor() string {
	for _, r := range s.relays {
		if reason, _ := r.Paused(s.now()); reason != "" {
			return reason
		}
	}
	return ""
}

func (s *simulation) permit(r *simRelay) Permit {
	if s.fixed > 0 {
		_, calls := r.Held()
		return Permit{Items: s.fixed - calls}
	}
	r.Advance(s.now())
	permit := r.Room(s.now())
	again := permit.Again
	switch reason, next := r.Paused(s.now()); {
	case len(s.tenants) == 1 && reason == RateLimited: // no other tenant could use an earlier permit
		again = *next
	case len(s.tenants) > 1 && again.IsZero() && s.now().Before(r.HeldUntil()): // nothing signals the end of a tenant's pause
		again = s.now().Add(ProbeEvery)
	}
	wait := max(again.Sub(s.now()), ms)
	if !again.IsZero() && (r.alarm <= s.at || s.at+wait < r.alarm) {
		r.alarm = s.at + wait
		s.after(wait, func() {})
	}
	return permit
}

// claim lets a relay send what its flow permits, and reports whether there may be more to do.
func (s *simulation) claim(r *simRelay) bool {
	if !r.queue.Waits() {
		return false
	}
	permit := s.permit(r)
	allowed := r.Allowance(s.now())
	room := func(key string) int {
		switch {
		case queue.IsUnkeyed(key):
			return allowed(key)
		case r.busy[key]:
			return 0
		}
		return 1
	}
	var wakes []queue.Wake
	if permit.Probe || r.PrefersNewest(s.now()) {
		wakes = r.queue.ChooseNewest(permit.Items, room)
	} else if permit.Items > 0 {
		wakes = r.queue.Choose(permit.Items, room)
	}
	var items []*simItem
	for _, w := range wakes {
		if it := s.items[w.ID]; it.due { // otherwise another relay has claimed it
			it.due = false
			items = append(items, it)
		}
	}
	for batch := range slices.Chunk(items, s.limits.Batch) {
		s.send(&simCall{relay: r, items: batch, began: s.at, probe: permit.Probe})
	}
	return len(wakes) > 0
}

func (s *simulation) send(c *simCall) {
	first := c.items[0]
	c.follows = c.relay.LatestRefusal()
	c.relay.TakeSlot()
	c.relay.Token(s.now())
	c.relay.busy[first.key] = true
	s.sent += len(c.items)
	var fault *exporter.Outcome
	if s.fault != nil {
		fault = s.fault(first.id, s.at)
	}
	switch {
	case fault != nil:
		s.respond(c, s.faultTakes, *fault)
	case first.poison != nil:
		s.respond(c, 0, *first.poison)
	case s.holds > 0 && s.working+len(s.queue) >= s.holds, s.rate > 0 && s.admitted[s.at/second] >= s.rate:
		s.refused += len(c.items)
		s.respond(c, 0, s.refusal)
	default:
		s.admitted[s.at/second]++
		for _, it := range c.items {
			it.taken++
		}
		s.queue = append(s.queue, c)
		s.work()
		if len(s.queue) > 0 {
			s.respond(c, 0, noResponse) // unless a worker responds first
		}
	}
}

// work gives the calls in the queue to free workers.
func (s *simulation) work() {
	for len(s.queue) > 0 && (s.working < s.workers || s.shares) {
		c := s.queue[0]
		s.queue = s.queue[1:]
		s.working++
		service := cmp.Or(c.items[0].service, s.service)
		if s.at >= s.slowFrom && s.at < s.slowUntil {
			service = s.slow
		}
		factor := float64(len(c.items)) * (1 + s.spread*(2*s.random.Float64()-1)) * max(1, float64(s.working)/float64(s.workers))
		takes := max(0, s.cold-s.at) + time.Duration(factor*float64(service))
		if s.at+takes+s.distance+roundTrip >= c.began+s.limits.Timeout {
			s.late++
		}
		s.respond(c, takes, accepted)
		s.after(takes, func() {
			s.working--
			s.work()
		})
	}
}

// respond ends a call after a time, or at its timeout.
func (s *simulation) respond(c *simCall, takes time.Duration, o exporter.Outcome) {
	takes += s.distance + roundTrip
	if left := c.began + cmp.Or(s.proxy, s.limits.Timeout) - s.at; o == noResponse || takes >= left {
		takes = left
		o = timedOut
		if s.proxy > 0 {
			o = gatewayLate
		}
	}
	s.after(takes, func() { s.end(c, o) })
}

// end lets a relay learn from a call, and settles its items.
func (s *simulation) end(c *simCall, o exporter.Outcome) {
	if c.ended {
		return
	}
	c.ended = true
	first := c.items[0]
	outcomes := slices.Repeat([]exporter.Outcome{o}, len(c.items))
	var news News
	if s.fixed == 0 {
		call := Call{Key: first.key, Domain: cmp.Or(first.key, first.name()), Took: s.at - c.began, Probe: c.probe}
		call.Follows = c.follows
		call.Enqueued = s.now().Add(first.enqueued - s.at)
		var items []machine.Item
		for _, it := range c.items {
			items = append(items, machine.Item{ID: int64(it.id), TenantKey: it.tenant, Attempts: it.attempts + 1, Untried: !it.tried})
		}
		news = c.relay.LearnItems(call, items, outcomes, s.now())
		if !news.Overloaded {
			c.relay.queue.Tried(first.party(), first.turn(), o != accepted)
		}
	}
	c.relay.FreeSlot()
	delete(c.relay.busy, first.key)
	for i, it := range c.items {
		if o != accepted {
			s.retry(it, outcomes[i], news)
			continue
		}
		it.accepted = s.at
		s.open--
		if it.next != nil {
			s.wake(it.next)
		}
	}
}

func (s *simulation) retry(it *simItem, o exporter.Outcome, news News) {
	it.tried = it.tried || o.Cost != machine.Unsent
	if s.fixed > 0 { // it is told which items are at fault, and retries the others soon
		o.After = o.Pause
		o.Cost = machine.Waived
		if it.poison != nil {
			o.Cost = machine.Counted
		}
	}
	step := max(1, news.Backoff)
	if o.Cost == machine.Counted {
		it.attempts++
		step = max(step, it.attempts)
	}
	if policy := machine.DefaultPolicy(); it.attempts < policy.MaxAttempts {
		backoff := min(policy.BackoffBase<<min(step-1, 10), policy.BackoffMax)
		s.after(cmp.Or(o.After, s.jitter(backoff)), func() { s.wake(it) })
	}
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

// longestWait returns the longest time from enqueuing a healthy item to its acceptance, or until now.
func (s *simulation) longestWait() (longest time.Duration) {
	for _, it := range s.items {
		if it.poison == nil {
			longest = max(longest, cmp.Or(it.accepted, s.at)-it.enqueued)
		}
	}
	return longest
}
