package web

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
)

// Job is work that goes on when its request has ended: a preview, an act, or a long read.
type Job struct {
	Stop     context.CancelFunc
	Progress atomic.Int64 // items so far
	Began    time.Time
	Done     chan struct{}

	// Set before Done is closed.
	Result any
	Err    error
	Ended  time.Time
}

// Running reports whether the job has yet to end.
func (j *Job) Running() bool {
	select {
	case <-j.Done:
		return false
	default:
		return true
	}
}

// Jobs are those of one console. What they change is in the database; only their progress and errors are here.
type Jobs struct {
	Brief time.Duration // how long a request waits for one

	mu       sync.Mutex
	byName   map[string]*Job
	previews map[string][]time.Time // when each person has asked for one
}

// The limits of a site.
const (
	MaxJobs     = 4  // previews, acts and long reads at once
	MaxPreviews = 60 // for each person and hour
)

// KeepJobs is how long a job's result can be looked at.
const KeepJobs = 10 * time.Minute

// Start runs work as the job name. If one of that name runs, it returns that one instead.
func (c *Site) Start(name string, work func(context.Context, *Job) (any, error)) (*Job, error) {
	all := &c.Jobs
	all.mu.Lock()
	defer all.mu.Unlock()
	running := 0
	for other, j := range all.byName {
		switch runs := j.Running(); {
		case runs && other == name:
			return j, nil
		case runs:
			running++
		case time.Since(j.Ended) > KeepJobs:
			delete(all.byName, other)
		}
	}
	if running >= MaxJobs || c.Life.Err() != nil {
		return nil, ErrBusy
	}
	ctx, stop := context.WithCancel(c.Life)
	j := &Job{Stop: stop, Began: time.Now(), Done: make(chan struct{})}
	if all.byName == nil {
		all.byName = map[string]*Job{}
	}
	all.byName[name] = j
	crash.Go(func() {
		defer func() {
			stop()
			j.Ended = time.Now()
			close(j.Done)
		}()
		defer c.Contain(&j.Err)
		j.Result, j.Err = work(ctx, j)
	})
	return j, nil
}

// Contain, if deferred, turns a panic into an error.
func (c *Site) Contain(err *error) {
	if cause := recover(); cause != nil {
		crash.Tell(c.Log, cause)
		*err = errors.New("weir has hit a bug (a panic): please report it, with the stack trace from weir's log")
	}
}

// Find returns a job, or nil.
func (all *Jobs) Find(name string) *Job {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byName[name]
}

// CountRunning returns how many jobs run whose names begin with a prefix.
func (all *Jobs) CountRunning(prefix string) (n int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for name, j := range all.byName {
		if strings.HasPrefix(name, prefix) && j.Running() {
			n++
		}
	}
	return n
}

// Wait returns when the jobs that have begun have ended.
func (all *Jobs) Wait() {
	all.mu.Lock()
	begun := slices.Collect(maps.Values(all.byName))
	all.mu.Unlock()
	for _, j := range begun {
		<-j.Done
	}
}

// AllowPreview counts a person's preview, or refuses it: previews take room, and some ask the provider.
func (all *Jobs) AllowPreview(name string, now time.Time) error {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.previews == nil {
		all.previews = map[string][]time.Time{}
	}
	recent := slices.DeleteFunc(all.previews[name], func(at time.Time) bool { return now.Sub(at) >= time.Hour })
	if len(recent) >= MaxPreviews {
		return &Problem{http.StatusTooManyRequests, "You have asked for " + Plural(MaxPreviews, "preview") + " within an hour.",
			"That is the console's limit. You can ask for the next preview in " + Span(recent[0].Add(time.Hour).Sub(now)) +
				". One preview can cover all items that match a filter, and the command line has no such limit."}
	}
	all.previews[name] = append(recent, now)
	return nil
}

// Briefly waits for a job about as long as a page may take. Most end by then, and need no page that shows their progress.
func (c *Site) Briefly(ctx context.Context, j *Job) {
	select {
	case <-j.Done:
	case <-ctx.Done():
	case <-time.After(c.Jobs.Brief):
	}
}
