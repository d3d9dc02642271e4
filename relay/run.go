package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/schedule"
)

// Run delivers items until ctx ends, and then stops in order. It returns nil after an orderly stop, and an
// *UnsettledError if it had to give up outcomes. It returns another error only if the database refuses the credentials
// at the start.
//
// ORDER of the stop: claims end; calls in flight end, or are cancelled after Grace; outcomes are written, and unsent
// items handed back; the last checkpoint is written, and its position confirmed; the stream ends.
func (r *Relay) Run(ctx context.Context) error {
	if err := r.greet(ctx); err != nil {
		return err
	}
	outer := context.WithoutCancel(ctx)
	streaming, stopStream := context.WithCancel(connect.Patient(outer, true))
	defer stopStream()
	claiming, stopClaims := context.WithCancelCause(ctx)
	defer stopClaims(nil)

	lookout := newLookout(r)
	defer lookout.dropFloors()
	sweeps := job.Job{Name: "sweep", Run: r.sweepAll, First: r.config.SweepInterval, Every: r.config.SweepInterval}
	jobs := []job.Job{sweeps, lookout.job(), r.watch(), r.homeJob()}

	var stream, lanes crash.Group
	stream.Go(func() { _ = r.counter.Run(streaming) })
	// Until all calls have ended, no other relay may take over.
	stream.Go(func() { r.peers.Run(streaming, time.Time{}) })
	if r.stream != nil {
		stream.Go(func() {
			if err := r.follow(streaming); err != nil {
				stopClaims(err)
			}
		})
		jobs = append(jobs, r.recount(time.Minute))
	} else {
		r.log.Warn("not streaming; polling instead", "every", r.config.PollInterval)
	}
	for _, l := range r.lanes {
		l.polls.Store(r.stream == nil && r.config.PollInterval <= time.Second)
		defer l.polls.Store(false)
		l.queue.RequestSweep()
		lanes.Go(func() { l.run(claiming, r.config.Grace) })
		jobs = append(jobs, l.rechecking())
		lanes.Go(func() { l.old.Run(claiming) })
	}
	lanes.Go(func() { job.Run(claiming, r.log, jobs...) })
	lanes.Go(func() { r.welcome(claiming) })

	<-claiming.Done()
	r.stopping.Store(true)
	lanes.Wait()
	stopStream()
	stream.Wait()
	var left int64
	for _, l := range r.lanes {
		left += l.unsettled.Load()
	}
	if left == 0 && r.config.OnShutdown != nil {
		r.config.OnShutdown()
	}
	switch {
	case ctx.Err() == nil:
		return context.Cause(claiming)
	case left > 0:
		return &UnsettledError{left}
	}
	return nil
}

// welcome calls OnReady when every lane has reached the database.
func (r *Relay) welcome(ctx context.Context) {
	for _, l := range r.lanes {
		select {
		case <-ctx.Done():
			return
		case <-l.reached:
		}
	}
	if r.config.OnReady != nil {
		r.config.OnReady()
	}
}

// greet returns an error if the database refuses the pool's credentials. If it doesn't respond, the lanes keep trying.
func (r *Relay) greet(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := r.config.Pool.Ping(ctx); refused(err) {
		return fmt.Errorf("relay: the database refuses the user, password or database: correct its URL: %w", err)
	}
	return nil
}

// followAgain is the pause before the stream is tried again after an error that a person has to fix.
const followAgain = time.Minute

// follow keeps the stream going. If streaming isn't possible, the relay polls and reports the trouble. If the server
// refuses credentials that have never worked, follow returns the error, since somebody is watching the start.
func (r *Relay) follow(ctx context.Context) error {
	for {
		err := r.stream.Run(ctx)
		if err == nil {
			return nil
		}
		if refused(err) && !r.waker.streamedOnce.Load() {
			return err
		}
		r.trouble.failed(r.log, "", StepStream, "not streaming; polling instead", err)
		if wait(ctx, followAgain); ctx.Err() != nil {
			return nil
		}
	}
}

// refused reports whether the server refuses the user, password or database.
func refused(err error) bool { return pgerr.Is(err, "28", "3D000") }

// sweepAll requests a sweep of the whole table, in case a wake was lost.
func (r *Relay) sweepAll(context.Context) error {
	for _, l := range r.lanes {
		l.floor.Store(0)
		l.queue.RequestSweep()
	}
	return nil
}

// PassResult has the numbers of items that Pass or Drain has handled. An item counts once for each claim.
type PassResult struct {
	Claimed     int
	Accepted    int
	Retried     int // due again later
	Uncertain   int
	Rejected    int
	Quarantined int
	Stale       int // claimed again or settled by somebody else meanwhile
}

func (p *PassResult) add(o PassResult) {
	p.Claimed += o.Claimed
	p.Accepted += o.Accepted
	p.Retried += o.Retried
	p.Uncertain += o.Uncertain
	p.Rejected += o.Rejected
	p.Quarantined += o.Quarantined
	p.Stale += o.Stale
}

// Pass claims up to limit items of a lane, sends them once, and returns when all outcomes are written. It needs neither
// Run nor a stream, so tests and programs that embed weir can deliver step by step. Don't call it while Run is running.
// It hands old items back (see machine.Age); the next call has the provider's sums clear them first.
func (r *Relay) Pass(ctx context.Context, lane string, limit int) (PassResult, error) {
	for _, l := range r.lanes {
		if l.name == lane {
			return l.pass(ctx, limit)
		}
	}
	return PassResult{}, fmt.Errorf("relay: there is no lane %q", lane)
}

func (l *lane) pass(ctx context.Context, limit int) (PassResult, error) {
	l.passing.Lock()
	defer l.passing.Unlock()
	n := min(limit, l.limits.Concurrency*l.limits.Batch, schedule.MaxClaim)
	if n <= 0 {
		return PassResult{}, fmt.Errorf("relay: pass: the limit is %d: it must be above zero", limit)
	}
	store, err := l.home.Now(ctx)
	if err != nil {
		return PassResult{}, err
	}
	store = l.within(store)
	me, err := l.peers.Glance(ctx)
	if err != nil {
		return PassResult{}, err
	}
	if why := me.Lanes[l.name].Aside; why != "" {
		return PassResult{}, fmt.Errorf("relay: lane %s: %s", l.name, why)
	}
	if _, err := l.old.ClearNow(ctx); err != nil {
		l.log.Warn("old items not cleared", "error", err)
	}
	c := claimed{lease: l.leased()}
	c.pass = true
	if c.items, err = store.SweepApart(ctx, l.claimer(), n); err != nil {
		return PassResult{}, err
	}
	l.dispatch(ctx, c)
	// The items may have been sent, so their outcomes are written even if ctx has ended.
	ctx = context.WithoutCancel(ctx)
	l.waitIdle(ctx)
	ctx, cancel := context.WithTimeout(ctx, l.store.Policy().Lease)
	defer cancel()
	idle := make(chan struct{})
	close(idle)
	clear(l.settled)
	l.settle(ctx, idle, true)
	return l.tally(len(c.items))
}

// tally returns what became of so many claimed items, after settle has ended.
func (l *lane) tally(claimed int) (PassResult, error) {
	p := PassResult{Claimed: claimed}
	p.Accepted, p.Retried, p.Uncertain, p.Rejected, p.Quarantined =
		l.settled[machine.Accepted], l.settled[machine.Pending], l.settled[machine.Uncertain], l.settled[machine.Rejected], l.settled[machine.Quarantined]
	if left := l.unsettled.Swap(0); left > 0 {
		return p, &UnsettledError{left}
	}
	p.Stale = p.Claimed - p.Accepted - p.Retried - p.Uncertain - p.Rejected - p.Quarantined
	return p, nil
}
