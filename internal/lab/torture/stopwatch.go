package torture

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/trial/script"
)

// tick is what the stopwatch counts for one pause of that length and one query, however long they take.
const tick = 100 * time.Millisecond

// stopwatch measures waits in the simulation's own time. On an idle machine that is nearly the real time. It runs slower
// when processes have to wait for a processor, and stands still while the machine does, so neither counts against weir.
type stopwatch struct {
	mu    sync.Mutex
	ticks []time.Time // ascending
}

// startStopwatch lets the world's stopwatch run until stop is called.
func (w *world) startStopwatch(ctx context.Context) (stop func() error) {
	return script.Repeat(ctx, tick, tick, func() error {
		_, _ = w.db().Exec(ctx, `SELECT 1`) // a strike may have stopped the server
		w.stopwatch.tick(time.Now())
		return nil
	})
}

func (s *stopwatch) tick(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticks = append(s.ticks, at)
}

// between returns the time from one moment to another, or 0 if the second is the earlier one.
func (s *stopwatch) between(from, to time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, _ := slices.BinarySearchFunc(s.ticks, from, time.Time.Compare)
	end, _ := slices.BinarySearchFunc(s.ticks, to, time.Time.Compare)
	return time.Duration(max(0, end-first)) * tick
}

// since returns the time from a moment until now.
func (s *stopwatch) since(from time.Time) time.Duration { return s.between(from, time.Now()) }

// past returns a function that reports whether more than d has passed since a moment.
func (s *stopwatch) past(from time.Time, d time.Duration) func() bool {
	return func() bool { return s.since(from) > d }
}
