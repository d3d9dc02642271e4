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

// This file applies the operator's commands weir pause, weir resume and weir retry, which it reads from
// weir.lane_controls (the controls). Package control explains the design.

const (
	// controlsEvery is how often a relay reads the controls while items are due.
	controlsEvery = time.Second
	// retryRequestLasts is how long an operator's request to retry at once may cut a lane's wait short. An idle relay
	// can read the request much later, and must not end a wait that began after it.
	retryRequestLasts = 15 * time.Second
)

// operatorPause is a lane's pause by weir pause, as the relay last read it. It is safe for concurrent use.
type operatorPause struct{ current atomic.Pointer[control.Pause] }

func (p *operatorPause) active() bool { return p.current.Load() != nil }

// controlsJob returns the job that reads the controls at the start, and then only while a lane needs them. So an idle
// relay runs no statement for them.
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
			// Claims read the same table, so they fail too, and report the cause.
			r.log.Debug("controls not read", "error", err)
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

// needsControls reports whether the lane is paused by an operator, or may have due items that it doesn't send. Items
// that are due later are no reason to read the controls: weir retry makes them due, and that wakes the lane.
func (l *lane) needsControls(sinceReading time.Duration) bool {
	now := time.Now()
	if l.pause.active() || l.due.DueBefore(now.Add(controlsEvery)) {
		return true
	}
	if why, _ := l.flow.Paused(now); why != "" && l.due.State().Sweeping {
		return true
	}
	// A paused lane's sweep may leave its queue empty although items are due, so consult the latest health check too.
	check := l.checked()
	return check != nil && check.oldest > due.OverdueAfter && sinceReading > due.OverdueAfter
}

// wake makes the lane try its due items at once. ago is the time since an operator asked for that.
func (l *lane) wake(ago time.Duration) {
	l.due.Sweep(due.RetryOrResume)
	if ago < retryRequestLasts {
		l.flow.RetryNow()
	}
}

// notePause records an operator's pause of the lane. nil means that there is none.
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
	l.peers.Hurry() // so that weir.relays shows whether the lane waits
}

// awaitResume waits until an operator resumes the lane, or ctx ends. The lane doesn't count as stuck meanwhile.
func (c *claimer) awaitResume(ctx context.Context) {
	c.standAside()
	for c.pause.active() && ctx.Err() == nil {
		c.progress.advance()
		wait(ctx, controlsEvery/4)
	}
	clear(c.sieving.skippedSince) // claims skipped these rows because of the pause, not because of a lock
}
