package subscription

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestFollowerLooksWhenThereMayBeRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var looks atomic.Int64
		var position atomic.Uint64
		f := NewFollower(nil, "orders", Config{Interval: time.Second}, slog.New(slog.DiscardHandler))
		f.cut = func(context.Context) (Result, error) { looks.Add(1); return Result{}, nil }
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { f.Run(ctx, position.Load) })
		defer running.Wait()
		defer stop()
		during := func(d time.Duration) int64 { <-time.After(d); synctest.Wait(); return looks.Swap(0) }

		during(time.Minute)
		if n := during(time.Minute); n != 60 {
			t.Errorf("without a stream: %d looks a minute", n)
		}
		position.Store(1)
		during(5 * time.Minute)
		if n := during(10 * time.Minute); n != 10 {
			t.Errorf("while the log stands still: %d looks in ten minutes", n)
		}
		if position.Store(2); during(time.Second) != 1 {
			t.Error("no look within the interval after the log has moved")
		}
		if f.Wake(); during(0) != 1 {
			t.Error("no look at once after a wake")
		}
		if n := during(10 * time.Millisecond); n != 2 {
			t.Errorf("%d more looks for a commit that wasn't visible yet", n)
		}
	})
}

func TestFollowerSaysEachTroubleOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		f := NewFollower(nil, "orders", Config{}, slog.New(slog.NewTextHandler(&said, nil)))
		broken := errors.New("broken")
		for i, step := range []struct {
			err     error
			failing bool
			lines   int
		}{{broken, true, 1}, {broken, true, 1}, {nil, false, 2}, {ErrBusy, false, 2}, {ErrBusy, false, 2}, {ErrBusy, true, 3}} {
			f.cut = func(context.Context) (Result, error) { return Result{}, step.err }
			if err := f.Drain(t.Context()); (err != nil) != step.failing || f.Failing.Load() != step.failing || strings.Count(said.String(), "\n") != step.lines {
				t.Errorf("step %d: got %v:\n%s", i, err, &said)
			}
			<-time.After(3 * time.Minute)
		}
	})
}
