package relay

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// overflow sends items in batches to the provider's high-volume endpoint, such as Stripe's meter event stream. In this
// file, "the stream" is that endpoint, not replication. A claim routes an item here if it would otherwise have to wait
// for a single call. The overflow is independent of the lane's circuit breaker: if the stream fails, the overflow
// closes, and the lane goes on with single calls.
//
//	from    event                                         to
//	closed  an item waits, and the stream passes a check  open
//	open    a batch fails, or hangs                       closed, and checked as often as a paused lane
//
// Items accumulate for the next batch only while the stream's rate limit or concurrency limit is reached. An overflow
// is safe for concurrent use. A nil overflow is always closed.
type overflow struct {
	sender *sender
	stream exporter.Overflow
	limits exporter.Limits
	rate   *schedule.Rate
	added  chan struct{} // signalled when items may be waiting for a batch
	wanted chan struct{} // wakes the job that opens the overflow

	answered       moment // when a batch was last accepted
	useRecorded    moment // when the use of the stream was last recorded in the database
	reportsChecked moment // when the database was last asked whether a relay was denied the error reports

	mu        sync.Mutex
	running   bool // set only during Relay.Run; Drain and Pass don't use the overflow
	open      bool
	waiting   []streamedItem
	reports   reportsAccess
	failing   time.Time // time of the first failure since a batch was last accepted, or zero
	refusal   string    // text of the latest failure
	unreached time.Time // when the latest check failed; zero if it passed
	notBefore time.Time // earliest time for the next check
}

// streamedItem is a claimed item that waits for a batch.
type streamedItem struct {
	claimedItem
	ctx context.Context // of its claim
}

const (
	// maxOverflowItems limits the items that wait for a batch.
	maxOverflowItems = schedule.MaxClaim
	// overflowHangsAfter is how long a batch may hang, while no other batch is accepted, before the overflow closes. It
	// is short because each item that is sent meanwhile starts its horizon.
	overflowHangsAfter = 3 * time.Second
	// overflowPause is the longest time between two checks of a closed stream, and between two claims of an item that
	// must be sent again by the stream.
	overflowPause = 2 * schedule.FirstPause
)

func newOverflow(s *sender, stream exporter.Overflow) *overflow {
	limits := stream.Limits()
	return &overflow{
		sender: s,
		stream: stream,
		limits: limits,
		rate:   cmp.Or(schedule.NewRate(limits.Rate), &schedule.Rate{}),
		added:  make(chan struct{}, 1),
		wanted: make(chan struct{}, 1),
	}
}

// room returns how many more items the overflow takes, and whether it is open.
func (o *overflow) room() (items int, open bool) {
	if o == nil {
		return 0, false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return max(0, maxOverflowItems-len(o.waiting)), o.open && o.reports.works
}

// state returns whether the overflow is open, and its latest failure, for the lane's status.
func (o *overflow) state() (open bool, refusal string) {
	if o == nil {
		return false, ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.open && o.reports.works, cmp.Or(o.reports.failure, o.refusal)
}

// want asks for the overflow to be opened, because items are waiting that might use it. A lane that never has such
// items never contacts the stream.
func (o *overflow) want() {
	if o != nil && len(o.stream.Meters()) > 0 {
		signal(o.wanted)
	}
}

// take queues the items whose route is the stream, and returns the others. Outside Relay.Run, and for a probe, it
// returns all items: the exporter's Deliver then sends each item with that route in a batch of its own.
func (o *overflow) take(ctx context.Context, items []machine.Item, on lease) (others []machine.Item) {
	isStreamed := func(it machine.Item) bool { return it.Route == machine.Streamed }
	if o == nil || on.probe || !slices.ContainsFunc(items, isStreamed) {
		return items
	}
	o.mu.Lock()
	if !o.running {
		o.mu.Unlock()
		return items
	}
	for i := range items {
		if isStreamed(items[i]) {
			o.waiting = append(o.waiting, streamedItem{lease: on, item: items[i], ctx: ctx})
		}
	}
	open := o.open
	o.mu.Unlock()
	if open {
		signal(o.added)
	} else {
		o.handBack()
		signal(o.wanted)
	}
	return slices.DeleteFunc(items, isStreamed)
}

// handBack hands back the items that wait for a batch. Those that were never sent may then take either route.
func (o *overflow) handBack() {
	o.mu.Lock()
	waiting, pause := o.waiting, o.pause()
	o.waiting = nil
	o.mu.Unlock()
	for _, w := range waiting {
		var delay time.Duration
		if !w.item.Untried {
			delay = max(pause, schedule.FirstPause)
		}
		w.item.FirstAttempt = w.item.Untried
		o.sender.finishUnsent(w.item, handedBack(delay, "not sent yet, because the item was to go by the provider's meter "+
			"event stream, which takes no events now"))
	}
}

// start lets the overflow take items. Call run next.
func (o *overflow) start() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.running = true
}

// stop hands back the items that wait. Calls in flight continue.
func (o *overflow) stop() {
	if o == nil {
		return
	}
	o.mu.Lock()
	o.running = false
	o.open = false
	o.mu.Unlock()
	o.handBack()
}

// run begins a call for each batch, until ctx ends.
func (o *overflow) run(ctx context.Context) {
	slots := make(chan struct{}, o.limits.Concurrency)
	for {
		await(ctx, time.Time{}, o.added, nil)
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
		}
		if d := time.Until(o.rate.Take(time.Now())); d > 0 {
			wait(ctx, d)
		}
		if ctx.Err() != nil {
			return
		}
		batch := o.nextBatch()
		crash.Go(func() {
			defer func() { <-slots }()
			if len(batch) > 0 {
				o.send(batch)
			}
		})
	}
}

// nextBatch removes and returns the items for the next call.
func (o *overflow) nextBatch() []streamedItem {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := min(len(o.waiting), o.limits.Batch)
	batch := slices.Clone(o.waiting[:n])
	o.waiting = slices.Delete(o.waiting, 0, n)
	if len(o.waiting) > 0 {
		signal(o.added)
	} else {
		drainSignal(o.added)
	}
	o.sender.flow.Free()
	return batch
}

// send makes the call for a batch. It uses the lease of the first item, whose claim is the oldest.
func (o *overflow) send(batch []streamedItem) {
	s, ctx, on := o.sender, batch[0].ctx, batch[0].lease
	items := make([]machine.Item, len(batch))
	for i := range batch {
		items[i] = batch[i].item
	}
	if s.tooLate(ctx, on) {
		s.finish(items, lateOutcomes(len(items)))
		return
	}
	calling, cancel := context.WithTimeout(ctx, o.limits.Timeout)
	defer cancel()
	began := time.Now()
	hangs := time.AfterFunc(overflowHangsAfter, func() {
		defer crash.End()
		if o.answered.get().Before(began) {
			o.close("no response in "+units.Duration(overflowHangsAfter), 0)
		}
	})
	outcomes := s.deliverTo(calling, o.stream, items)
	hangs.Stop()
	e := s.endCall(ctx, items, outcomes, on, Interval{began, time.Now()})
	s.observers.emit(callJudged{e, o.learn(items, outcomes)})
	s.finish(items, outcomes)
	o.maintainReportsAccess(ctx)
}

// learn closes the overflow if a batch has failed as a whole. Items that provably never reached the stream become due
// at once, and may then take either route.
func (o *overflow) learn(items []machine.Item, outcomes []exporter.Outcome) schedule.News {
	if i := slices.IndexFunc(outcomes, func(out exporter.Outcome) bool { return out.Kind == exporter.Accepted }); i >= 0 {
		o.answered.set(time.Now())
		o.mu.Lock()
		o.failing = time.Time{}
		o.refusal = ""
		o.mu.Unlock()
		return schedule.News{Cause: &outcomes[i]}
	}
	cause := &outcomes[0]
	for i := range outcomes {
		out := &outcomes[i]
		if !failsBatch(out) {
			continue
		}
		cause = out
		if out.Cost == machine.Unsent && items[i].Untried {
			items[i].FirstAttempt = true
			out.After = time.Nanosecond
		}
	}
	if failsBatch(cause) {
		o.close(machine.Cause{Code: cause.Code, Detail: cause.Detail}.String(), cause.Pause)
	}
	return schedule.News{Cause: cause}
}

// failsBatch reports whether an outcome shows that the stream was called, and didn't take the item.
func failsBatch(out *exporter.Outcome) bool {
	return failed(out) || out.Kind == exporter.Retry && out.Health == exporter.Healthy
}

// close closes the overflow if it is open. It stays closed for at least asked, the pause that the provider has
// requested.
func (o *overflow) close(why string, asked time.Duration) {
	o.mu.Lock()
	if o.open {
		o.open = false
		o.failLocked(why, asked)
	}
	o.mu.Unlock()
	o.handBack()
}

// pause returns the time between checks: a quarter of the outage's duration so far, as for a paused lane. mu must be
// held.
func (o *overflow) pause() time.Duration {
	if o.failing.IsZero() {
		return schedule.ProbeEvery
	}
	return max(schedule.ProbeEvery, min(time.Since(o.failing)/4, overflowPause))
}

func (o *overflow) failLocked(why string, asked time.Duration) {
	o.failing = cmp.Or(o.failing, time.Now())
	o.notBefore = time.Now().Add(max(o.pause(), asked))
	o.refusal = why
	o.sender.log.Debug("the provider's stream takes nothing; going on with single calls", "cause", why)
}

// opening returns the job that tries to open the overflow after a call of want. That requires a successful check of the
// stream, and access to the provider's error reports.
func (o *overflow) opening() job.Job {
	return job.Job{First: job.Never, Every: job.Never, Wake: o.wanted, Run: job.Infallible(func(ctx context.Context) {
		o.mu.Lock()
		open := o.open
		due := !time.Now().Before(o.notBefore)
		untried := o.notBefore.IsZero()
		o.mu.Unlock()
		switch {
		// This is the first time. Items are waiting for both results, so make both requests in parallel.
		case !open && untried:
			passed := make(chan bool, 1)
			crash.Go(func() { passed <- o.check(ctx) })
			read := o.readReports(ctx)
			if <-passed {
				o.noteReports(ctx, read)
			}
		case open || due && o.check(ctx):
			o.noteReports(ctx, o.readReports(ctx))
		}
	})}
}

// check opens the overflow if the stream passes a check, and reports whether it passed.
func (o *overflow) check(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	err := o.stream.Probe(ctx)
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		failure := o.sender.failedCheck(err)
		o.failLocked(failure.Detail, failure.Pause)
		o.unreached = time.Now()
		return false
	}
	o.unreached = time.Time{}
	o.open = o.running
	o.sender.flow.Free()
	return true
}

// unreachedFor returns for how long the stream has been failing, if a check of it has failed recently. Otherwise it
// returns 0. So it is also 0 once no items wait for the stream, since the checks then stop.
func (o *overflow) unreachedFor() time.Duration {
	if o == nil {
		return 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failing.IsZero() || time.Since(o.unreached) > 2*overflowPause+timeout.Check {
		return 0
	}
	return time.Since(o.failing)
}
