// Package handover lets a lane run somebody else's statement that enqueues items, so that it can claim them in the same
// transaction and round trip.
//
//	the mover of an outbox table ──Offer──▶ Mailbox ◀──Take── the lane's claimer
//
// It only saves time. A lane takes a statement only if it may claim, has room, and has nothing else to claim. Otherwise
// the caller runs the statement itself, and the lane finds the items as it finds all others.
//
// Invariant: Offer returns only when the statement has ended, or can no longer be taken.
package handover

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// ErrNotRun says that an offered statement has changed nothing, so the caller has to run it.
var ErrNotRun = errors.New("the lane hasn't run the statement")

// patience is how long a statement waits for a lane that is at another claim.
const patience = 5 * time.Millisecond

// Mailbox is where one lane gets statements. It is safe for concurrent use.
type Mailbox struct {
	// Offered has a token if a statement may wait.
	Offered chan struct{}

	open    atomic.Bool // the lane has looked since it last let a statement wait in vain
	waiting atomic.Pointer[Job]
}

// NewMailbox returns a mailbox that is closed until its lane calls Take.
func NewMailbox() *Mailbox { return &Mailbox{Offered: make(chan struct{}, 1)} }

// Job is a statement that was offered.
type Job struct {
	machine.Enqueuing
	// IDs returns the lane's new items, once the statement has run.
	IDs func() []int64

	done chan error
}

// Offer has the lane run a job. After nil, it has committed, and the lane knows of its items. After any error but ErrNotRun,
// it may have committed. A nil mailbox is always closed.
func (d *Mailbox) Offer(job Job) error {
	if d == nil || !d.open.Load() {
		return ErrNotRun
	}
	job.done = make(chan error, 1)
	if !d.waiting.CompareAndSwap(nil, &job) {
		return ErrNotRun
	}
	wait.Wake(d.Offered)
	withdrawal := time.AfterFunc(patience, func() {
		defer crash.End()
		if d.waiting.CompareAndSwap(&job, nil) {
			d.open.Store(false)
			job.End(ErrNotRun)
		}
	})
	defer withdrawal.Stop()
	return <-job.done
}

// Take returns the job that waits, or nil. The lane must End it.
func (d *Mailbox) Take() *Job {
	d.open.Store(true)
	return d.waiting.Swap(nil)
}

// Close turns offers away at once, until the next Take.
func (d *Mailbox) Close() { d.open.Store(false) }

// End makes Offer return err.
func (j *Job) End(err error) { j.done <- err }
