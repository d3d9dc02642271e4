package relay

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/core/audit"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/engine/deliver/schedule"
	"github.com/weir-relay/weir/internal/engine/deliver/timeout"
	"github.com/weir-relay/weir/machine"
)

// overflow sends the items that a claim has given to the provider's stream, since they would have waited for a single call.
// It is beside the lane's flow: if the stream fails, it closes, and the lane goes on with single calls.
//
//	from    event                                       to
//	closed  an item waits, and the stream passes a check  open
//	open    a batch fails, or hangs                       closed, each time for twice as long
//
// Items gather for the next batch only while the stream's rate or all its calls are used up. It is safe for concurrent use.
// A nil overflow is always closed.
type overflow struct {
	sender *sender
	stream exporter.Overflow
	limits exporter.Limits
	rate   *schedule.Rate
	added  chan struct{} // has a token if items may wait
	wanted chan struct{} // wakes the job that opens it

	answered moment // when a batch was last accepted
	noted    moment // when the database was last told that the stream is in use

	mu        sync.Mutex
	running   bool // only Run has an overflow
	open      bool
	waiting   []streamedItem
	failures  int       // since a batch was last accepted
	refusal   string    // the latest of them
	notBefore time.Time // the next check
}

// streamedItem is a claimed item that waits for a batch.
type streamedItem struct {
	claimedItem
	ctx context.Context // of its claim
}

const (
	// overflowMost limits the items that wait for a batch.
	overflowMost = schedule.MaxClaim
	// overflowPatience is how long a batch may hang while no other is accepted. Until then, further items begin their horizons.
	overflowPatience = 3 * time.Second
	// closedLongest ends the doubling of the time for which a stream that fails stays closed.
	closedLongest = 5 * time.Minute
	// repeatDelay is how long an item waits that has to be repeated on the stream, while that fails.
	repeatDelay = 15 * time.Second
	// noteStreamingEvery is how often a lane that overflows records that, so that error reports are read.
	noteStreamingEvery = time.Hour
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

// room reports whether it is open, and how many more items it takes.
func (o *overflow) room() (items int, open bool) {
	if o == nil {
		return 0, false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return max(0, overflowMost-len(o.waiting)), o.open
}

// state returns what the lane's status says about it.
func (o *overflow) state() (open bool, refusal string) {
	if o == nil {
		return false, ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.open, o.refusal
}

// want says that items wait which might overflow. A lane whose items never do leaves the stream alone.
func (o *overflow) want() {
	if o != nil && len(o.stream.Meters()) > 0 {
		signal(o.wanted)
	}
}

// take removes the items whose route is the stream, sends them, and returns the others. While the relay doesn't run, it
// leaves all to the exporter's single calls, which send such an item in a batch of its own.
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
			o.waiting = append(o.waiting, streamedItem{claimedItem: claimedItem{lease: on, item: items[i]}, ctx: ctx})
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
	waiting, failures := o.waiting, o.failures
	o.waiting = nil
	o.mu.Unlock()
	for _, w := range waiting {
		var delay time.Duration
		if !w.item.Untried {
			delay = min(schedule.FirstPause<<min(failures, 4), repeatDelay)
		}
		w.item.FirstAttempt = w.item.Untried
		o.sender.finishUnsent(w.item, handedBack(delay, "its route is the provider's stream, which takes nothing now"))
	}
}

// start lets it take items. Call run next.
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

// nextBatch removes the items of the next call.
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

// send makes the call for a batch, whose first item has the oldest claim.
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
	hangs := time.AfterFunc(overflowPatience, func() {
		defer crash.End()
		if o.answered.get().Before(began) {
			o.close("no response in " + overflowPatience.String())
		}
	})
	outcomes := s.deliverTo(calling, o.stream, items)
	hangs.Stop()
	e := s.endCall(ctx, items, outcomes, on, Interval{began, time.Now()})
	s.observers.emit(callJudged{e, o.learn(items, outcomes)})
	s.finish(items, outcomes)
	o.noteStreaming(ctx)
}

// learn closes the stream if a batch has failed as a whole. Items that it provably hasn't got can go another way at once.
func (o *overflow) learn(items []machine.Item, outcomes []exporter.Outcome) schedule.News {
	if i := slices.IndexFunc(outcomes, func(out exporter.Outcome) bool { return out.Kind == exporter.Accepted }); i >= 0 {
		o.answered.set(time.Now())
		o.mu.Lock()
		o.failures = 0
		o.refusal = ""
		o.mu.Unlock()
		return schedule.News{Cause: &outcomes[i]}
	}
	cause := &outcomes[0]
	for i := range outcomes {
		out := &outcomes[i]
		if !failed(out) {
			continue
		}
		cause = out
		if out.Cost == machine.Unsent && items[i].Untried {
			items[i].FirstAttempt = true
			out.After = time.Nanosecond
		}
	}
	if failed(cause) {
		o.close(machine.Cause{Code: cause.Code, Detail: cause.Detail}.String())
	}
	return schedule.News{Cause: cause}
}

// close closes a stream that is open.
func (o *overflow) close(why string) {
	o.mu.Lock()
	if o.open {
		o.open = false
		o.failLocked(why)
	}
	o.mu.Unlock()
	o.handBack()
}

func (o *overflow) failLocked(why string) {
	o.notBefore = time.Now().Add(min(schedule.ProbeEvery<<min(o.failures, 12), closedLongest))
	o.failures++
	o.refusal = why
	o.sender.log.Debug("the provider's stream takes nothing; going on with single calls", "cause", why)
}

// opening returns the job that checks a closed stream when it is wanted.
func (o *overflow) opening() job.Job {
	return job.Job{First: job.Never, Every: job.Never, Wake: o.wanted, Run: job.Infallible(func(ctx context.Context) {
		o.mu.Lock()
		due := !o.open && !time.Now().Before(o.notBefore)
		o.mu.Unlock()
		if !due {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, timeout.Check)
		defer cancel()
		err := o.stream.Probe(ctx)
		o.mu.Lock()
		defer o.mu.Unlock()
		if err != nil {
			o.failLocked(o.sender.failedCheck(err).Detail)
			return
		}
		o.open = o.running
		o.sender.flow.Free()
	})}
}

// noteStreaming records now and then that the stream is in use. If that fails, the next batch tries again.
func (o *overflow) noteStreaming(ctx context.Context) {
	if time.Since(o.noted.get()) < noteStreamingEvery {
		return
	}
	o.noted.set(time.Now())
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout.Check)
	defer cancel()
	if err := audit.NoteStreaming(ctx, o.sender.config.Pool, o.sender.name); err != nil {
		o.sender.log.Debug("the use of the stream isn't recorded", "error", err)
		o.noted.set(time.Time{})
	}
}
