package relay

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/timeout"
)

// This file follows weir pause, weir resume and weir retry. Package control has the design.

const (
	// controlsEvery is how often a relay reads the controls while items are due.
	controlsEvery = time.Second
	// wakeLife is how long a person's wake counts. A relay that was idle reads it later, and must not end a newer wait.
	wakeLife = 15 * time.Second
)

// operatorPause is a person's pause of a lane, as the relay has last read it. It is safe for concurrent use.
type operatorPause struct{ current atomic.Pointer[control.Pause] }

func (p *operatorPause) active() bool { return p.current.Load() != nil }

// controlsJob reads the controls at the start, and then while any lane needs them. An idle relay runs no statement for it.
func (r *Relay) controlsJob() job.Job {
	var known map[string]control.Lane // nil until the first reading
	var readAt time.Time
	needs := func(l *lane) bool { return l.needsControls(time.Since(readAt)) }
	return job.Job{Every: controlsEvery, Within: timeout.Check, Run: job.Infallible(func(ctx context.Context) {
		if known != nil && !slices.ContainsFunc(r.lanes, needs) {
			return
		}
		latest, err := control.Read(ctx, r.config.Pool)
		if err != nil {
			r.log.Debug("controls not read", "error", err) // claims read the same table, and report the cause
			return
		}
		for _, l := range r.lanes {
			asked := latest[l.name]
			if known != nil && !asked.WokenAt.Equal(known[l.name].WokenAt) {
				l.wake(asked.WokenAgo)
			}
			if asked.Bills {
				l.bills.Store(true)
			}
			l.notePause(asked.Pause)
		}
		known = latest
		readAt = time.Now()
	})}
}

// needsControls reports whether the lane is paused, or may have due items that it doesn't send. Items that wait for
// their time need no reading: weir retry makes them due, which wakes them.
func (l *lane) needsControls(sinceReading time.Duration) bool {
	now := time.Now()
	if l.pause.active() || l.due.DueBefore(now.Add(controlsEvery)) {
		return true
	}
	if why, _ := l.flow.Paused(now); why != "" && l.due.State().Sweeping {
		return true
	}
	check := l.checked() // a sweep of a paused lane may leave nothing in the queue
	return check != nil && check.oldest > due.OverdueAfter && sinceReading > due.OverdueAfter
}

// wake makes the lane try its due items at once, as a person has asked some time ago.
func (l *lane) wake(ago time.Duration) {
	l.due.Sweep(due.RetryOrResume)
	if ago < wakeLife {
		l.flow.RetryNow()
	}
}

// notePause records the lane's pause, or nil for none.
func (l *lane) notePause(p *control.Pause) {
	before := l.pause.current.Swap(p)
	switch {
	case before == nil && p != nil:
		l.log.Info("lane paused by a person", "by", p.Actor, "reason", p.Reason, "hint", "weir resume "+l.name)
	case before != nil && p == nil:
		l.log.Info("lane resumed by a person")
		l.due.Sweep(due.RetryOrResume)
	default:
		return
	}
	l.peers.Hurry() // its report says whether the lane waits
}

// awaitResume waits until no person pauses the lane, or ctx ends. The lane isn't stuck meanwhile.
func (c *claimer) awaitResume(ctx context.Context) {
	c.standAside()
	for c.pause.active() && ctx.Err() == nil {
		c.progress.advance()
		wait(ctx, controlsEvery/4)
	}
	clear(c.sieving.skippedSince) // the pause has kept claims from these rows, and no lock
}
