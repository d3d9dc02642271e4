package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// Drain sends the items of all lanes until none is due, and returns when their outcomes are written. Use it instead of
// Run in a scheduled job. Limits, ordering and the circuit breaker apply as in Run, and other relays may run meanwhile.
// Drain doesn't read the WAL, and doesn't wait for retries that are due later. It skips a lane that an operator has
// paused. Don't call it while Run is running.
//
// The functions in first may enqueue items. Drain calls them before it claims, once it knows that it may send from this
// database, and which other relays there are.
//
// After an error, items may still be due: ctx has ended, the database or a function in first has failed, or a lane is
// blocked. The other lanes are drained all the same. The error wraps an *UnsettledError if some outcomes couldn't be
// saved.
func (r *Relay) Drain(ctx context.Context, first ...func(context.Context) error) (PassResult, error) {
	r.draining.Lock()
	defer r.draining.Unlock()
	if _, err := r.home.Now(ctx); err != nil {
		return PassResult{}, err
	}
	if err := r.peers.Report(ctx); err != nil {
		return PassResult{}, fmt.Errorf("relay: %w", err)
	}
	// Keep reporting to weir.relays until all calls have ended, even after ctx has, so that no other relay takes over.
	present, leave := context.WithCancel(context.WithoutCancel(ctx))
	var beside, lanes crash.Group
	defer beside.Wait()
	defer leave()
	beside.Go(func() { r.peers.Run(present, time.Now().Add(home.PresentEvery)) })
	beside.Go(func() { job.Run(present, r.log, r.homeJob()) })

	errs := []error{server.Staging(ctx, r.config.Pool)}
	for _, enqueue := range first {
		errs = append(errs, enqueue(ctx))
	}
	r.unread.CheckIfDue(ctx)
	controls, err := control.Read(ctx, r.config.Pool)
	errs = append(errs, err)
	drains := make([]drain, len(r.lanes))
	for i, l := range r.lanes {
		drains[i].lane = l
		l.notePause(controls[l.name].Pause)
		if !l.pause.active() {
			lanes.Go(func() { drains[i].run(ctx, r.config.Grace) })
		}
	}
	lanes.Wait()
	var total PassResult
	for _, d := range drains {
		total.add(d.result)
		errs = append(errs, fetch.Wrap("relay: lane "+d.name, d.err))
	}
	return total, errors.Join(errs...)
}

// drain is a lane during one call of Drain.
type drain struct {
	*lane
	items    int           // claimed so far
	deferred time.Duration // the longest delay of the items that this round handed back because of a busy key
	paused   time.Time     // when it last began to wait for the provider
	probed   bool          // it has sent a probe since
	result   PassResult
	err      error
}

// run drains the lane, and sets result and err.
func (d *drain) run(ctx context.Context, grace time.Duration) {
	d.passing.Lock()
	defer d.passing.Unlock()
	d.refused.unclaimed.Drain() // empty the sieve: the sweep finds its items again
	began := time.Now()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	tally := d.work(ctx, grace, true, func(ctx, sending context.Context) {
		d.err = d.rounds(ctx, sending)
		stop()
	})
	result, err := passResult(d.items, tally)
	// All calls have failed, but they were too few to open the circuit breaker.
	if d.err == nil && result.Accepted == 0 && result.Retried > 0 {
		if f := d.status().LastFailure; f != nil && f.At.After(began) {
			d.err = fmt.Errorf("the provider has taken no item (%s): the items wait for the next run", f.Code)
		}
	}
	d.result, d.err = result, errors.Join(d.err, err)
}

// rounds repeats sweeps until one finds nothing. It returns an error if the lane is then blocked or paused.
func (d *drain) rounds(ctx, sending context.Context) (err error) {
	d.sender.old.ClearShared(ctx)
	var old error
	for before := -1; d.items > before; {
		before, d.deferred = d.items, 0
		if err := d.round(ctx, sending); err != nil {
			return err
		}
		// The lane is paused, and the round found no item to use as a probe.
		if why, _ := d.flow.Paused(time.Now()); why != "" {
			break
		}
		var cleared int
		if cleared, old = d.sender.old.ClearNow(ctx); cleared > 0 {
			before = -1
		}
		if held := d.heldTenantsWait(); held > 0 {
			before = -1
			d.paused = time.Now()
			d.deferred = max(d.deferred, held)
		}
		wait(ctx, d.deferred)
	}
	s := d.status()
	if d.order == machine.StopTheLine {
		if s.HaltedBy, err = d.store.Halts(ctx, d.name); err != nil {
			return err
		}
	}
	if s.HaltedBy != 0 || s.Paused != "" && d.items > 0 {
		return errors.New(s.Standstill())
	}
	if refused := d.refused.unclaimed.Refusals(1); len(refused) > 0 {
		return refused.Explain(ctx, d.config.Pool)
	}
	return old
}

// heldTenantsWait returns how long to wait for tenants or customers whose items the provider has asked to delay, or 0.
// As permitted does for a pause of the whole lane, it waits only up to drainPause, and only if a call has succeeded
// since the last wait.
func (d *drain) heldTenantsWait() time.Duration {
	held := time.Until(d.flow.HeldUntil())
	if !d.due.Sorted() || held > drainPause || d.flow.Succeeded().Before(d.paused) {
		return 0
	}
	return max(held, 0)
}

// round sends the items that one sweep finds, and those that become first in their lines as a result, until all
// outcomes are saved.
func (d *drain) round(ctx, sending context.Context) error {
	d.due.Sweep(due.RelayStarts)
	for ctx.Err() == nil {
		store, err := d.permitted(ctx)
		if err != nil {
			return err
		}
		// ORDER: an item enters the settler's queue before the flow stops counting it as held, and its successor is
		// woken before it leaves that queue. So if the lane is idle here, the claim below sees all wakes.
		held, _ := d.flow.Held()
		idle := held == 0 && d.settler.outcomes.depth() == 0
		if _, sifting := d.refused.unwritten.Size(); sifting {
			idle = false
		}
		// Finish the sweep first, so that the probe is chosen among all due items.
		if now := time.Now(); d.flow.Troubled(now) && d.due.SweepDue(now) {
			if _, err := d.claimer.lookAhead(sending, store); err != nil {
				return err
			}
			if d.due.State().Paging {
				continue
			}
		}
		d.flow.Advance(time.Now())
		var room schedule.Permit
		// While the lane is paused, send one probe at a time: its outcome decides whether to go on.
		if paused, _ := d.flow.Paused(time.Now()); paused == "" || held == 0 {
			room = d.claimer.room(time.Now())
		}
		if room.Items == 0 {
			await(ctx, time.Now().Add(settlePause), nil, d.flow.Freed)
			continue
		}
		began := time.Now()
		step, err := d.claimer.claimAndSend(sending, store, claimRoom{Permit: room})
		d.items += step.items
		d.deferred = max(d.deferred, step.deferred)
		if room.Probe && step.items > 0 {
			d.paused, d.probed = began, true
		}
		switch {
		case err != nil:
			return err
		case step.more:
		case idle: // any items that are still queued have isolated keys
			return nil
		default:
			d.claimer.awaitWork(ctx, time.Now().Add(settlePause))
		}
	}
	return fmt.Errorf("stopped, and items may still be due: %w", ctx.Err())
}

// heldError returns Drain's error for a lane in which this relay may not send, for the reason why.
func (d *drain) heldError(ctx context.Context, why string) error {
	if !keyaccount.IsUnread(why) {
		return errors.New(why)
	}
	p := d.sender.checkAccount(ctx)
	switch {
	case p == nil:
		return fmt.Errorf("%s: its items wait for the next run", why)
	case p.failure.Code == keyaccount.HiddenCode:
		return fmt.Errorf("%s: %s", why, keyaccount.HiddenFix)
	}
	return fmt.Errorf("can't send (%s), since a check failed with %s: its items wait for the next run", p.reason, p.cause)
}

// drainPause is the longest pause of a lane that Drain waits for.
const drainPause = 2 * time.Minute

// permitted returns the store with which to claim, or why the lane can't go on. If the circuit breaker has paused the
// lane, permitted waits for the next probe, unless that takes longer than drainPause, or the provider has accepted
// nothing since the previous pause.
func (d *drain) permitted(ctx context.Context) (*machine.Store, error) {
	now := time.Now()
	held, _ := d.flow.Held()
	if why, next := d.flow.Paused(now); held == 0 && next != nil && (next.After(now) || d.probed) {
		if d.flow.Succeeded().Before(d.paused) || next.Sub(now) > drainPause {
			s := d.status()
			s.Paused = why
			return nil, fmt.Errorf("%s: its items wait for the next run", s.Standstill())
		}
		d.paused, d.probed = now, false
		if wait(ctx, next.Sub(now)); ctx.Err() != nil {
			return nil, fmt.Errorf("stopped while the lane can't send (%s): %w", why, ctx.Err())
		}
	}
	if why, _ := d.peers.Holds(d.name); why != "" {
		return nil, d.heldError(ctx, why)
	}
	if d.trouble.fails(d.name, StepSettle) {
		return nil, errors.New("the outcomes of sent items can't be saved in the database: see the relay's log")
	}
	store := d.withHorizon(d.home.Current())
	if store == nil {
		return nil, fmt.Errorf("nothing is sent: %v", d.home.Latest())
	}
	return store, nil
}
