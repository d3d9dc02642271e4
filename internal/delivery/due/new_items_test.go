package due

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// No wake remains for the insert of an item that a sweep has claimed since. One does for everything else.
func TestSweepsOvertakeInserts(t *testing.T) {
	at := time.Now().Add(time.Hour) // the clocks needn't agree
	var page []machine.Item
	for i := range int64(sweptLeast) {
		page = append(page, machine.Item{ID: 2 * (sweptLeast - i), ClaimedAt: at})
	}
	for name, test := range map[string]struct {
		kinds  []replication.ChangeKind
		id     int64
		commit time.Duration // after the claim
		wakes  int
	}{
		"its insert":                {[]replication.ChangeKind{replication.Insert}, 4, -time.Second, 0},
		"an item the sweep missed":  {[]replication.ChangeKind{replication.Insert}, 5, -time.Second, 1},
		"another item with its id":  {[]replication.ChangeKind{replication.Insert}, 4, time.Second, 1},
		"handed back":               {[]replication.ChangeKind{replication.Update}, 4, -time.Second, 1},
		"inserted, and handed back": {[]replication.ChangeKind{replication.Insert, replication.Update}, 4, -time.Second, 1},
	} {
		for _, sweepsFirst := range []bool{true, false} {
			w, l := newTestLane(nil, machine.BestEffort)
			w.streaming.Store(true)
			if sweepsFirst {
				l.Claimed(page, sweptLeast)
			}
			if test.commit > 0 {
				w.StreamStarted() // after a restore
			}
			w.Begin(at.Add(test.commit))
			for _, kind := range test.kinds {
				w.Announce(&replication.Change{Kind: kind, ID: test.id, Exporter: "stripe", State: machine.Pending, From: machine.Leased})
			}
			if !sweepsFirst {
				l.Claimed(page, sweptLeast)
			}
			if got := l.queue.Take(10, time.Now()); len(got) != test.wakes {
				t.Errorf("%s, sweep first %t: got %v, want %d wakes", name, sweepsFirst, got, test.wakes)
			}
		}
	}
}

// An id that was deleted may be given to another item.
func TestReusedIDIsWoken(t *testing.T) {
	for _, removal := range []replication.ChangeKind{replication.Delete, replication.Truncate} {
		w, l := newTestLane(nil, machine.BestEffort)
		w.StreamStarted()
		for range 2 {
			w.Announce(&replication.Change{Kind: replication.Insert, ID: 7, Exporter: "stripe", State: machine.Pending})
			wantWakes(t, l, 7)
			w.Announce(&replication.Change{Kind: removal, ID: 7})
		}
	}
}

func TestRecentIDsAreBounded(t *testing.T) {
	var recent recentIDs
	for n := range int64(5 * recentWords) {
		if !recent.add(n*100) || recent.add(max(0, n-recentWords)*100) {
			t.Fatalf("after %d ids, a new one is known or a recent one isn't", n)
		}
	}
	if words := len(recent.newer) + len(recent.older); words > 2*recentWords {
		t.Errorf("%d words", words)
	}
}
