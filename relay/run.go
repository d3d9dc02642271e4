package relay

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// Run delivers items until ctx ends, and then shuts down gracefully. It returns nil after a graceful shutdown, and an
// *UnsettledError if some outcomes couldn't be saved. It returns another error only if the database refuses the
// credentials at the start.
//
// ORDER of the shutdown: claims end, and a standby relay takes over; calls in flight end, or are cancelled after Grace;
// outcomes are written, and unsent items handed back; the last checkpoint is written, and its WAL position confirmed to
// the server; replication ends.
func (r *Relay) Run(ctx context.Context) error {
	if err := r.checkCredentials(ctx); err != nil {
		return err
	}
	pool, follows := r.config.Pool.(*connect.Pool)
	if follows {
		ctx = pool.Tie(ctx)
	}
	outer := context.WithoutCancel(ctx)
	streaming, stopStream := context.WithCancel(connect.Patient(outer, true))
	defer stopStream()
	claiming, stopClaims := context.WithCancelCause(ctx)
	defer stopClaims(nil)

	jobs := r.due.Start(r.stream)
	defer r.due.Stop()
	jobs = append(jobs, r.watch(), r.homeJob(), r.takeover.Job(), r.controlsJob())

	for _, l := range r.lanes {
		if l.election != nil {
			l.election.Join()
			jobs = append(jobs, l.election.Job())
		}
	}

	var stream, lanes crash.Group
	var givenUp atomic.Int64 // number of outcomes that weren't saved
	stream.Go(func() { _ = r.counter.Run(streaming) })
	// Keep reporting to weir.relays until all calls have ended, so that no other relay takes over their items.
	stream.Go(func() {
		r.lifeline.AwaitFirstTry(streaming)
		r.peers.Run(streaming, time.Time{})
	})
	stream.Go(func() { r.lifeline.Run(streaming, r.peers.Hurry) })
	if follows {
		stream.Go(func() { pool.Follow(streaming, r.serverChanged) })
	}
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
		if o := l.sender.overflow; o != nil {
			o.start()
			lanes.Go(func() { o.run(claiming) })
			jobs = append(jobs, o.opening(), o.recordingLapses())
		}
		lanes.Go(func() { givenUp.Add(int64(l.run(claiming, r.config.Grace).givenUp)) })
		jobs = append(jobs, l.sender.rechecking(), l.sender.awaitingAccount())
		lanes.Go(func() { l.sender.old.Run(claiming) })
	}
	lanes.Go(func() { job.Run(claiming, r.log, jobs...) })
	lanes.Go(func() { r.notifyReady(claiming) })

	<-claiming.Done()
	r.stopping.Store(true)
	for _, l := range r.lanes {
		l.election.Leave()
	}
	lanes.Wait()
	stopStream()
	stream.Wait()
	left := givenUp.Load()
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

// serverChanged is called when the pool has connected to another server, as after a failover. That can happen without
// any statement failing.
func (r *Relay) serverChanged() {
	r.home.Suspect()
	r.takeover.ConnectionLost()
}

// notifyReady calls OnReady when every lane has reached the database.
func (r *Relay) notifyReady(ctx context.Context) {
	for _, l := range r.lanes {
		select {
		case <-ctx.Done():
			return
		case <-l.progress.reached:
		}
	}
	if r.config.OnReady != nil {
		r.config.OnReady()
	}
}

// checkCredentials returns an error if the database refuses the pool's credentials. If the database doesn't respond,
// checkCredentials returns nil, and the lanes keep trying.
func (r *Relay) checkCredentials(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := r.config.Pool.Ping(ctx); refused(err) {
		return fmt.Errorf("relay: the database refuses the user, password or database: correct its URL: %w", err)
	}
	return nil
}

// replicationRetryPause is the pause before replication is tried again after an error that an operator has to fix.
const replicationRetryPause = time.Minute

// follow keeps replication running. While that isn't possible, the relay polls and reports a Trouble. If the server
// refuses credentials that have never worked, follow returns the error instead: the relay has just been started, so
// somebody is probably watching.
func (r *Relay) follow(ctx context.Context) error {
	for {
		err := r.stream.Run(ctx)
		if err == nil {
			return nil
		}
		if refused(err) && !r.due.StreamedOnce() {
			return err
		}
		r.trouble.failed(r.log, "", StepStream, "not streaming; polling instead", err)
		if wait(ctx, replicationRetryPause); ctx.Err() != nil {
			return nil
		}
	}
}

// refused reports whether the server refuses the user, password or database.
func refused(err error) bool { return pgerr.Is(err, "28", "3D000") }
