// Package job runs the periodic work beside the lanes.
//
// A Runner owns the pauses, the retries, the time limits, and the rule that a failure is logged once. A job that goes
// on failing is a health.Problem. No failure stops another job, or delivery.
//
// Every relay runs every job. Where only one of them may do the work, the job first asks the database for its turn.
package job

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/core/health"
)

// Job is a periodic task. It needs Run, and Every or Pause.
type Job struct {
	Run func(context.Context) error
	// Failure says what doesn't happen while Run fails, as in "old rows aren't removed".
	Failure string
	// Code is that of the problem that the job goes on failing. It is "" if another check reports the failure.
	Code string

	First  time.Duration        // the pause before the first run
	Every  time.Duration        // the pause after each run
	Pause  func() time.Duration // the same, for a job whose pace depends on what it has found
	Within time.Duration        // limits a run; 0: nothing does

	// Wake ends a pause early.
	Wake <-chan struct{}
	// Least is the start of each pause after a run. Neither Wake nor a failure shortens it.
	Least time.Duration

	// Ready reports whether the job may run. One that is due waits for it. Defaults to always.
	Ready func() bool
	// Lock is held during a run. Jobs that share one need only one connection between them.
	Lock *sync.Mutex
}

// Never is the pause of a job that only Wake starts.
const Never = time.Duration(math.MaxInt64)

// ErrNotDue is what Run returns if it wasn't this relay's turn. It is neither a failure nor a recovery.
var ErrNotDue = errors.New("not due")

const (
	// retryAfter is the longest pause after a failure.
	retryAfter = time.Minute
	// readyEvery is how often a job that is due looks at Ready.
	readyEvery = 250 * time.Millisecond
)

// Runner runs jobs. Its methods are safe for concurrent use.
type Runner struct {
	Logger *slog.Logger

	mu   sync.Mutex
	jobs []*running
}

// running is a job with the results of its latest runs. The runner's mutex guards those.
type running struct {
	Job
	failures int // in a row
	err      error
}

// Run runs jobs until ctx ends.
func Run(ctx context.Context, log *slog.Logger, jobs ...Job) {
	(&Runner{Logger: log}).Run(ctx, jobs...)
}

// Run runs jobs beside each other until ctx ends.
func (r *Runner) Run(ctx context.Context, jobs ...Job) {
	var all crash.Group
	for _, j := range jobs {
		one := &running{Job: j}
		r.mu.Lock()
		r.jobs = append(r.jobs, one)
		r.mu.Unlock()
		all.Go(func() {
			for pause := j.First; j.rest(ctx, pause); {
				pause = r.run(ctx, one) - j.Least
				_ = wait.For(ctx, j.Least) // rest notices the end of ctx
			}
		})
	}
	all.Wait()
}

// Once runs each job that is ready one time, in their order. It logs their failures.
func (r *Runner) Once(ctx context.Context, jobs ...Job) {
	for _, j := range jobs {
		r.run(ctx, &running{Job: j})
	}
}

// run runs a job if it is ready, and returns the pause until the next call.
func (r *Runner) run(ctx context.Context, j *running) time.Duration {
	if j.Ready != nil && !j.Ready() {
		r.note(j, ErrNotDue)
		return readyEvery
	}
	err := j.call(ctx)
	pause := j.Every
	if j.Pause != nil {
		pause = j.Pause()
	}
	if ctx.Err() == nil && r.note(j, err) {
		return min(pause, retryAfter)
	}
	return pause
}

// rest waits for the end of a pause, and reports whether the job goes on.
func (j *Job) rest(ctx context.Context, pause time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-j.Wake:
	case <-time.After(pause):
	}
	return ctx.Err() == nil
}

func (j *Job) call(ctx context.Context) error {
	if j.Lock != nil {
		j.Lock.Lock()
		defer j.Lock.Unlock()
	}
	if j.Within == 0 {
		return j.Run(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, j.Within)
	defer cancel()
	return j.Run(ctx)
}

// note records the result of a run, logs it if it is news, and reports whether it is a failure.
func (r *Runner) note(j *running, err error) (failed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case errors.Is(err, ErrNotDue):
		j.failures = 0
		return false
	case err != nil && j.err == nil:
		r.Logger.Warn(j.Failure, append(pgerr.Attrs(err), "error", err)...)
	case err == nil && j.err != nil:
		r.Logger.Info("a job works again", "was", j.Failure)
	}
	j.err = err
	j.failures++
	if err == nil {
		j.failures = 0
	}
	return err != nil
}

// Problems returns the jobs that have failed twice or more in a row. A lost connection fails a job once.
func (r *Runner) Problems() (all []health.Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, j := range r.jobs {
		if j.Code != "" && j.failures > 1 {
			fix := cmp.Or(pgerr.Fix(j.err), "remove the cause") + "; the relay tries again by itself"
			all = append(all, health.New(j.Code, health.Warn, fix, "%s: %v", j.Failure, j.err))
		}
	}
	return all
}

// Infallible returns the Run of a job that reports its failures itself.
func Infallible(run func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error {
		run(ctx)
		return nil
	}
}

// Paced returns a job whose step reports its failures itself, and returns the pause until the next one.
func Paced(j Job, step func(context.Context) time.Duration) Job {
	var pause time.Duration
	j.Run = Infallible(func(ctx context.Context) { pause = step(ctx) })
	j.Pause = func() time.Duration { return pause }
	return j
}
