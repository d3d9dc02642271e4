package schedule

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// A burst gets all that the limits allow from its first call on, and no more.
func TestBurstBeginsAtTheLimits(t *testing.T) {
	for rate, want := range map[float64]int{0: 64, 950: 47, 22: 1} {
		f := NewFlow(exporter.Limits{Concurrency: 64, Batch: 1, Rate: rate, Timeout: time.Minute})
		if got := f.Room(time.Now()).Items; got != want {
			t.Errorf("rate %v: room for %d calls, want %d", rate, got, want)
		}
	}
}

// A provider that the configured concurrency overwhelms lets every call time out. The lane must not do that again
// after each probe, but find what the provider takes.
func TestOverwhelmedProviderRecovers(t *testing.T) {
	const capacity, usual, timeout = 40, 100 * time.Millisecond, 500 * time.Millisecond
	f, now := NewFlow(exporter.Limits{Concurrency: 256, Batch: 1, Timeout: timeout}), time.Now()
	outages := 0
	for range 200 {
		room := f.Room(now)
		took, o := usual*time.Duration(max(room.Items, capacity))/capacity, exporter.Outcome{Kind: exporter.Accepted}
		if took > timeout {
			took, o = timeout, exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable}
			outages++
		}
		now = now.Add(took)
		for range room.Items {
			f.TakeSlot()
		}
		for i := range room.Items {
			f.Learn(Call{Domain: fmt.Sprint(i), Took: took, Probe: room.Probe}, []exporter.Outcome{o}, now)
		}
		for range room.Items {
			f.FreeSlot()
		}
	}
	if limit := f.Limit(); outages != 1 || limit < capacity {
		t.Errorf("all calls timed out %d times, and the limit is %d; want once, and at least %d", outages, limit, capacity)
	}
}
