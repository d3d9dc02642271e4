package job

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/internal/delivery/problem"
)

// A failure is logged once and tried again soon. It is a problem from its second time until the job works.
func TestFailingJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := &Runner{Logger: slog.New(slog.NewTextHandler(&log, nil))}
		broken := errors.New("broken")
		results := []error{nil, broken, broken, broken, nil, broken, ErrNotDue, broken, nil}
		var minutes, problems []int
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Minute)
		defer cancel()
		Run(r.Adopt(ctx), r.Logger, Job{Failure: "rows stay", Problem: problem.Failed, First: 5 * time.Minute, Every: time.Hour,
			Run: func(context.Context) error {
				minutes = append(minutes, int(time.Since(began).Minutes()))
				problems = append(problems, len(r.Problems()))
				return results[len(minutes)-1]
			}})
		if want := []int{5, 65, 66, 67, 68, 128, 129, 189, 190}; !slices.Equal(minutes, want) {
			t.Errorf("ran at the minutes %v, want %v", minutes, want)
		}
		if want := []int{0, 0, 0, 1, 1, 0, 0, 0, 1}; !slices.Equal(problems, want) {
			t.Errorf("problems before each run: got %v, want %v", problems, want)
		}
		if strings.Count(log.String(), "level=WARN") != 2 || strings.Count(log.String(), "level=INFO") != 2 {
			t.Errorf("want two failures and two recoveries:\n%s", &log)
		}
	})
}

// A job waits until it is ready, and one that hangs is ended without holding up another.
func TestReadyAndWithin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ready atomic.Bool
		var runs atomic.Int64
		waits := Job{Every: time.Hour, Ready: ready.Load, Run: Infallible(func(context.Context) { runs.Add(1) })}
		hangs := Job{Problem: problem.Failed, Every: time.Second, Within: time.Minute, Run: func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}}
		r := &Runner{Logger: slog.New(slog.DiscardHandler)}
		r.Once(t.Context(), waits)
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		running.Go(func() { Run(r.Adopt(ctx), r.Logger, hangs, waits) })
		<-time.After(3 * time.Minute)
		if runs.Load() != 0 || len(r.Problems()) != 1 {
			t.Errorf("%d runs of a job that isn't ready; problems: %v", runs.Load(), r.Problems())
		}
		ready.Store(true)
		<-time.After(time.Second)
		if runs.Load() != 1 {
			t.Errorf("%d runs a second after it was ready, want 1", runs.Load())
		}
	})
}
