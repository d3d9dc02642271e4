package machine

import (
	"testing"
	"time"
)

// Two relays may read the sums for the same old item. Once one has cleared it, the other's finding changes nothing.
func TestFindingAboutAnItemThatAnotherRelayHasCleared(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	first := Finding{IDs: []int64{f.enqueue("old")}, At: time.Now().Add(2 * time.Hour), Memory: time.Hour}
	if cleared, err := f.Clear(t.Context(), first); err != nil || len(cleared) != 1 {
		t.Fatalf("cleared %v, %v", cleared, err)
	}
	for after, want := range map[time.Duration]int{time.Second: 0, -time.Second: 0, 2 * time.Hour: 1} {
		second := first
		second.At = first.At.Add(after)
		if old, err := f.StillOld(t.Context(), second); err != nil || len(old) != want {
			t.Errorf("a reading %v later: still old %v, %v", after, old, err)
		}
	}
	second := first
	second.At = first.At.Add(time.Second)
	second.Exposed = first.At
	second.Cause = Cause{Code: CodeUnverified}
	if changed, err := f.Distrust(t.Context(), second); err != nil || len(changed) != 0 {
		t.Errorf("distrusted %v, %v", changed, err)
	}
}
