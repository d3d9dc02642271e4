package relay

import (
	"context"
	"time"
)

// wait waits for d, or until ctx ends.
func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// await waits until the given time, a signal on either channel, or the end of ctx. It ignores a zero time and a nil
// channel.
func await(ctx context.Context, until time.Time, one, other <-chan struct{}) {
	var fires <-chan time.Time
	if !until.IsZero() {
		timer := time.NewTimer(time.Until(until))
		defer timer.Stop()
		fires = timer.C
	}
	select {
	case <-ctx.Done():
	case <-one:
	case <-other:
	case <-fires:
	}
}

// signal sends on a channel of capacity 1, unless a signal is already pending. It never blocks.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// drainSignal removes a channel's pending signal, if there is one.
func drainSignal(c <-chan struct{}) {
	select {
	case <-c:
	default:
	}
}
