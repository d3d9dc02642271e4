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

// await waits until a time, a signal on either channel, or the end of ctx. The zero time and a nil channel never come.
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

// signal gives a channel its one token, unless it has it.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// drainSignal takes a channel's token, if it has one.
func drainSignal(c <-chan struct{}) {
	select {
	case <-c:
	default:
	}
}
