package relay

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/sieve"
	"github.com/weir-relay/weir/relay/schedule"
)

// run is the main loop of a lane: it delivers until ctx ends. Then it hands back unsent items, waits for calls in
// flight, at most for grace, and writes their outcomes.
func (l *lane) run(ctx context.Context, grace time.Duration) { l.work(ctx, grace, false, l.claimLoop) }

// work is run with any loop of claims. ctx must have ended when that returns. awaited says that the loop waits for
// its settles.
func (l *lane) work(ctx context.Context, grace time.Duration, awaited bool, claims func(ctx, sending context.Context)) {
	l.progress.Store(time.Now().UnixNano())
	// Claims and calls may outlive ctx by grace, and settles by twice that. A claim that is cancelled could have leased
	// items that no relay knows about.
	sending, stopSending := context.WithCancelCause(context.WithoutCancel(ctx))
	settling, stopSettling := context.WithCancel(connect.Patient(context.WithoutCancel(ctx), false))
	var done crash.Group
	idle, settled := make(chan struct{}), make(chan struct{})
	done.Go(func() { l.settle(settling, idle, awaited); close(settled) })
	done.Go(func() {
		<-ctx.Done()
		wait(settling, grace)
		stopSending(errors.New("the relay is shutting down"))
		wait(settling, grace)
		stopSettling()
	})

	l.stopping.Store(false)
	claims(ctx, sending)
	l.stopping.Store(true)
	l.handBackWaiting()
	l.waitIdle(settling)
	close(idle)
	<-settled
	stopSettling()
	done.Wait()
}

// claimLoop claims and sends items until ctx ends.
func (l *lane) claimLoop(ctx, sending context.Context) {
	var failures int
	for ctx.Err() == nil {
		store := l.within(l.home.Wait(ctx))
		if store == nil || !l.turn(ctx) {
			return
		}
		if l.trouble.fails("", StepCommit) { // a claim would count as an attempt, but never return its items
			wait(ctx, time.Second)
			continue
		}
		room := l.room(time.Now())
		var more bool
		var err error
		switch {
		case room.Items > 0:
			_, more, err = l.claimAndSend(sending, store, room)
		case l.looksAhead(time.Now()):
			more, err = l.lookAhead(sending, store)
		}
		if err != nil {
			if ctx.Err() != nil {
				return
			}
			failures++
			l.claimFailed(ctx, failures, err)
			continue
		}
		if room.Items == 0 {
			if !more {
				l.waitForRoom(ctx, room)
			}
			continue
		}
		failures = 0
		l.noteProgress()
		if more {
			l.claimWorks()
		} else {
			l.wait(ctx, l.unclaimed.Before(l.queue.Next(time.Now())), true)
		}
	}
}

// looksAhead reports whether a lane that may claim nothing should sort due items meanwhile: if calls fail or hang, the
// oldest item isn't the one to send next.
func (l *lane) looksAhead(now time.Time) bool {
	return !l.settling.full() && (l.flow.Troubled(now) || l.key != nil && now.Sub(l.flow.Succeeded()) > schedule.FirstPause)
}

// waitForRoom waits until the lane may be able to claim again.
func (l *lane) waitForRoom(ctx context.Context, room schedule.Permit) {
	began := time.Now()
	if l.wait(ctx, room.Again, false); room.Rated {
		l.observers.emit(rateWaited(time.Since(began)))
	}
}

// claimAndSend claims as many items as room allows, and sends them. more reports whether there may be more to do at
// once.
func (l *lane) claimAndSend(ctx context.Context, store *machine.Store, room schedule.Permit) (items int, more bool, err error) {
	var claimed claimed
	var p *sieve.Part[schedule.Wake]
	if !l.partWentLast { // parts of the sieve and ordinary claims alternate
		p = l.unclaimed.Next(room.Items, time.Now())
	}
	switch l.partWentLast = p != nil; {
	case p != nil:
		claimed, err = l.claimPart(ctx, store, p)
	case room.Probe:
		claimed, err = l.claimProbe(ctx, store)
	default:
		claimed, err = l.claim(ctx, store, room.Items)
	}
	if _, sifting := l.unclaimed.Size(); sifting {
		claimed.more = true
	}
	claimed.probe = room.Probe
	if room.Probe && len(claimed.items) == 0 {
		l.flow.CancelProbe()
	}
	if len(claimed.items) > 0 {
		l.taken.Store(time.Now().UnixNano())
		l.newestClaimed, l.claimsRefused = max(l.newestClaimed, claimed.items[len(claimed.items)-1].ID), false
	}
	l.dispatch(ctx, claimed)
	return len(claimed.items), claimed.more, err
}

// claimStep returns the step that the last claim was.
func (l *lane) claimStep() Step {
	if l.wakesWentLast {
		return StepClaim
	}
	return StepSweep
}

// claimFailed reports a failed claim, and waits before the next one.
func (l *lane) claimFailed(ctx context.Context, failures int, err error) {
	l.flow.ClaimFailed()
	// The claim's wakes are lost, and the server may be another one now.
	l.queue.RequestSweep()
	l.home.Suspect()
	pause := machine.Jitter(min(100*time.Millisecond<<min(failures, 6), 5*time.Second))
	l.trouble.failed(l.log, l.name, l.claimStep(), "items were not claimed", err)
	wait(ctx, pause)
}

// claimWorks reports that claims work.
func (l *lane) claimWorks() {
	if l.claimStep() == StepSweep {
		l.trouble.works(l.log, l.name, StepSweep)
	}
	if !l.claimsRefused { // a sweep finds the items of a failed claim too
		l.trouble.works(l.log, l.name, StepClaim)
	}
}

// turn waits until no other relay keeps the lane from claiming. It returns false if ctx ends first.
func (l *lane) turn(ctx context.Context) bool {
	return l.peers == nil || l.peers.Await(ctx, l.name, l.noteProgress) // another relay sends, so this lane isn't stuck
}

// wait waits until again, or until there is something to do if work is set, and otherwise until there is room. Items
// that wait for the turn of their key need room too.
func (l *lane) wait(ctx context.Context, again time.Time, work bool) {
	var signal chan struct{}
	freed := l.flow.Freed
	if work {
		signal = l.queue.Signal
		if !l.queue.Waits() {
			freed = nil
		} else if soon := time.Now().Add(schedule.ProbeEvery); soon.Before(again) {
			again = soon // nothing signals the end of an isolated key's pause
		}
	}
	var fires <-chan time.Time
	if !again.IsZero() {
		timer := time.NewTimer(time.Until(again))
		defer timer.Stop()
		fires = timer.C
	}
	select {
	case <-ctx.Done():
	case <-signal:
	case <-freed:
	case <-fires:
	}
}

// room returns how many items may be claimed at now.
func (l *lane) room(now time.Time) schedule.Permit {
	if unwritten, _ := l.unwritten.Size(); l.settling.full() || unwritten >= unwrittenMost {
		return schedule.Permit{}
	}
	return l.flow.Room(now)
}
