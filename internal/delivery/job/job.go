// Package job runs the periodic work beside the lanes.
//
// A Runner owns the pauses, the retries, the time limits, and the rule that a failure is logged once. It knows each
// job's last success and cost. A job that goes on failing is a problem.Case. No failure stops another job, or delivery.
//
// Every relay runs every job. Where only one of them may do the work, the job first asks the database for its turn.
package job

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Job is a periodic task. It needs Run, and Every or Pause.
type Job struct {
	// Name is in the metrics and in its statements, and unique in its runner. Jobs with names share a connection, so a
	// job that items wait for has none.
	Name string
	Run  func(context.Context) error
	// Failure says what doesn't happen while Run fails, as in "old rows aren't removed".
	Failure string
	// Problem is what it is if the job goes on failing. It is nil if another check reports the failure.
	Problem *problem.Kind
	// Grace is how long that is only a warning.
	Grace time.Duration
	// Lane is that of the problem, if the job asks the provider of a lane.
	Lane string
	// FoundAs is the kind under which another check may report the same failure, for the log. It needs a Problem.
	FoundAs *problem.Kind
	// Bills reports that bills depend on the job, so that a run that lasts an hour is a problem too.
	Bills bool
	// Shared reports that any relay's run will do. Their failures add up, across restarts, until any of them succeeds.
	Shared bool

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

// ErrUnfinished is what Run returns if it has left work undone, for a reason that is intended or reported elsewhere.
// It is no success, but it ends the job's failures.
var ErrUnfinished = errors.New("unfinished")

const (
	// retryAfter is the longest pause after a failure.
	retryAfter = time.Minute
	// readyEvery is how often a job that is due looks at Ready.
	readyEvery = 250 * time.Millisecond
)

// Runner runs jobs. Its methods are safe for concurrent use.
type Runner struct {
	Logger *slog.Logger
	DB     fetch.DB // the one that the jobs work in, if any

	mu   sync.Mutex
	jobs []*running
}

// running is a job with the results of its runs. Only its own goroutine changes those, under the runner's mutex.
type running struct {
	Job
	log       *slog.Logger
	began     time.Time // the run that is under way
	succeeded time.Time
	took      time.Duration
	streak    streak
	asked     time.Time // when the streak was last read from the database
	logged    time.Time // when a failure was logged; zero after its recovery
}

type runnerKey struct{}

// Adopt returns a context in which Run leaves its jobs to r. So r also knows those that other packages start.
func (r *Runner) Adopt(ctx context.Context) context.Context {
	return context.WithValue(ctx, runnerKey{}, r)
}

// Run runs jobs beside each other until ctx ends.
func Run(ctx context.Context, log *slog.Logger, jobs ...Job) {
	r, adopted := ctx.Value(runnerKey{}).(*Runner)
	if !adopted {
		r = &Runner{}
	}
	var all crash.Group
	for _, j := range jobs {
		one := &running{Job: j, log: log}
		r.change(func() { r.jobs = append(r.jobs, one) })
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
		r.run(ctx, &running{Job: j, log: r.Logger})
	}
}

func (r *Runner) change(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	do()
}

// run runs a job if it is ready, and returns the pause until the next call.
func (r *Runner) run(ctx context.Context, j *running) time.Duration {
	if j.Ready != nil && !j.Ready() {
		r.change(func() { j.streak = streak{} })
		return readyEvery
	}
	if j.Name != "" {
		ctx = connect.Patient(ctx, true)
	}
	err := r.call(ctx, j)
	if errors.Is(err, ErrUnfinished) {
		err = nil
	}
	pause := j.Every
	if j.Pause != nil {
		pause = j.Pause()
	}
	if ctx.Err() != nil {
		return pause
	}
	if j.Problem != nil {
		s := r.streakAfter(ctx, j, err)
		r.change(func() { j.streak = s })
	}
	if errors.Is(err, ErrNotDue) {
		return pause
	}
	j.logNews(err)
	if err != nil {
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

func (r *Runner) call(ctx context.Context, j *running) error {
	if j.Lock != nil {
		j.Lock.Lock()
		defer j.Lock.Unlock()
	}
	if j.Name != "" {
		ctx = connect.ForJob(ctx, j.Name)
	}
	if j.Within > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, j.Within)
		defer cancel()
	}
	r.change(func() { j.began = time.Now() })
	err := j.Run(ctx)
	r.change(func() {
		j.took += time.Since(j.began)
		j.began = time.Time{}
		if err == nil {
			j.succeeded = time.Now()
		}
	})
	return err
}

// logNews logs the first of a job's failures, and its recovery.
func (j *running) logNews(err error) {
	var about []any
	switch {
	case j.FoundAs != nil:
		about = []any{"problem", problem.Codes(j.Problem, j.FoundAs)}
	case j.Problem != nil:
		about = []any{"problem", j.Problem.Code}
	}
	switch {
	case err != nil && j.logged.IsZero():
		j.logged = time.Now()
		j.log.Warn(j.Failure, slices.Concat(pgerr.Attrs(err), []any{"error", err}, about)...)
	case err == nil && !j.logged.IsZero():
		attrs := []any{"was", j.Failure, "after", time.Since(j.logged).Round(time.Second)}
		j.log.Info("a job works again", append(attrs, about...)...)
		j.logged = time.Time{}
	}
}

// Reported returns the result of a run that has reported its own error, if any.
func Reported(err error) error {
	if err != nil {
		return ErrUnfinished
	}
	return nil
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
