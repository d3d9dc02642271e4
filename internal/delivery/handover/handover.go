// Package handover lets another goroutine hand a lane an SQL statement that enqueues items. The lane runs the statement,
// and claims the new items in the same transaction and round trip.
//
//	the mover of an outbox table ──Offer──▶ Mailbox ◀──Take── the lane's claimer
//
// This is only an optimization. A lane takes a statement only if it may claim, has room for more items, and has nothing
// else to claim. Otherwise the caller runs the statement itself, and the lane finds the items in the usual way.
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

// patience is how long a statement waits for a lane that is busy with another claim.
const patience = 5 * time.Millisecond

// Mailbox holds at most one statement that waits for its lane. It is safe for concurrent use.
type Mailbox struct {
	// Offered is signalled when a statement may be waiting.
	Offered chan struct{}

	open    atomic.Bool // set by Take; cleared by Close, and when an offer times out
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

// Offer asks the lane to run a job, and waits for the result. If it returns nil, the job has committed, and the lane knows
// the new items. After any error except ErrNotRun, the job may have committed. A nil Mailbox is always closed.
func (m *Mailbox) Offer(job Job) error {
	if m == nil || !m.open.Load() {
		return ErrNotRun
	}
	job.done = make(chan error, 1)
	if !m.waiting.CompareAndSwap(nil, &job) {
		return ErrNotRun
	}
	wait.Wake(m.Offered)
	withdrawal := time.AfterFunc(patience, func() {
		defer crash.End()
		if m.waiting.CompareAndSwap(&job, nil) {
			m.open.Store(false)
			job.End(ErrNotRun)
		}
	})
	defer withdrawal.Stop()
	return <-job.done
}

// Take opens the mailbox, and returns the waiting job, or nil. The lane must call the job's End.
func (m *Mailbox) Take() *Job {
	m.open.Store(true)
	return m.waiting.Swap(nil)
}

// Close makes Offer return ErrNotRun at once, until the next Take.
func (m *Mailbox) Close() { m.open.Store(false) }

// End makes Offer return err.
func (j *Job) End(err error) { j.done <- err }
