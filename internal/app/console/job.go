package console

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
)

// job is work that goes on when its request has ended: a preview, an act, or a long read.
type job struct {
	stop     context.CancelFunc
	progress atomic.Int64 // items so far
	done     chan struct{}

	// Set before done is closed.
	result any
	err    error
	ended  time.Time
}

func (j *job) running() bool {
	select {
	case <-j.done:
		return false
	default:
		return true
	}
}

// jobs are those of one console. What they change is in the database; only their progress and errors are here.
type jobs struct {
	brief time.Duration // how long a request waits for one

	mu       sync.Mutex
	byName   map[string]*job
	previews map[string][]time.Time // when each person has asked for one
}

// keepJobs is how long a job's result can be looked at.
const keepJobs = 10 * time.Minute

// start runs work as the job name. If one of that name runs, it returns that one instead.
func (c *Console) start(name string, work func(context.Context, *job) (any, error)) (*job, error) {
	all := &c.jobs
	all.mu.Lock()
	defer all.mu.Unlock()
	running := 0
	for other, j := range all.byName {
		switch runs := j.running(); {
		case runs && other == name:
			return j, nil
		case runs:
			running++
		case time.Since(j.ended) > keepJobs:
			delete(all.byName, other)
		}
	}
	if running >= maxJobs || c.life.Err() != nil {
		return nil, errBusy
	}
	ctx, stop := context.WithCancel(c.life)
	j := &job{stop: stop, done: make(chan struct{})}
	if all.byName == nil {
		all.byName = map[string]*job{}
	}
	all.byName[name] = j
	crash.Go(func() {
		defer func() {
			stop()
			j.ended = time.Now()
			close(j.done)
		}()
		defer c.contain(&j.err)
		j.result, j.err = work(ctx, j)
	})
	return j, nil
}

// contain, if deferred, turns a panic into an error.
func (c *Console) contain(err *error) {
	if cause := recover(); cause != nil {
		crash.Tell(c.log, cause)
		*err = errors.New("weir has panicked: its log says where; please report it")
	}
}

// find returns a job, or nil.
func (all *jobs) find(name string) *job {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byName[name]
}

func (all *jobs) wait() {
	all.mu.Lock()
	begun := slices.Collect(maps.Values(all.byName))
	all.mu.Unlock()
	for _, j := range begun {
		<-j.done
	}
}

// allowPreview counts a person's preview, or refuses it: previews take room, and some ask the provider.
func (all *jobs) allowPreview(name string, now time.Time) error {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.previews == nil {
		all.previews = map[string][]time.Time{}
	}
	recent := slices.DeleteFunc(all.previews[name], func(at time.Time) bool { return now.Sub(at) >= time.Hour })
	if len(recent) >= maxPreviews {
		return &problem{http.StatusTooManyRequests, "You have asked for " + plural(maxPreviews, "preview") + " within an hour.",
			"The next is possible in " + span(recent[0].Add(time.Hour).Sub(now)) + ". One preview can take all items that match a filter, and the commands have no limit."}
	}
	all.previews[name] = append(recent, now)
	return nil
}

// briefly waits for a job about as long as a page may take. Most end by then, and need no page that shows their progress.
func (c *Console) briefly(ctx context.Context, j *job) {
	select {
	case <-j.done:
	case <-ctx.Done():
	case <-time.After(c.jobs.brief):
	}
}
