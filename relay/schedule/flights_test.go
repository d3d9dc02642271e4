package schedule

import (
	"testing"
	"time"
)

// If all calls hang from the start, one is given up after an eighth of the timeout, but after 1 to 2.5 seconds.
func TestFirstHangingCallIsGivenUp(t *testing.T) {
	const slots = 4
	for timeout, want := range map[time.Duration]time.Duration{
		2 * time.Second: time.Second, 16 * time.Second: 2 * time.Second, 30 * time.Second: 2500 * time.Millisecond,
	} {
		var f flights
		began, cancelled := time.Now(), 0
		for range slots {
			f.CallBegan(began, func() { cancelled++ })
		}
		again := f.giveUp(slots, 0, timeout, began.Add(want-1))
		if cancelled != 0 || again.Sub(began) != want {
			t.Errorf("timeout %v: %d calls are given up early, and the next check is after %v, want %v", timeout, cancelled, again.Sub(began), want)
		}
		if f.giveUp(slots, 0, timeout, again); cancelled != 1 {
			t.Errorf("timeout %v: %d calls are given up after %v, want 1", timeout, cancelled, want)
		}
	}
}
