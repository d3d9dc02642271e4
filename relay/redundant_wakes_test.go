package relay

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication/pgoutput"
)

// No wake remains for the insert of an item that a sweep has claimed since. One does for everything else.
func TestSweepsOvertakeInserts(t *testing.T) {
	at := time.Now().Add(time.Hour) // the clocks needn't agree
	page := claimed{swept: sweptLeast}
	for i := range int64(sweptLeast) {
		page.items = append(page.items, machine.Item{ID: 2 * (sweptLeast - i), ClaimedAt: at})
	}
	for name, test := range map[string]struct {
		kinds  []pgoutput.Kind
		id     int64
		commit time.Duration // after the claim
		wakes  int
	}{
		"its insert":                {[]pgoutput.Kind{pgoutput.Insert}, 4, -time.Second, 0},
		"an item the sweep missed":  {[]pgoutput.Kind{pgoutput.Insert}, 5, -time.Second, 1},
		"another item with its id":  {[]pgoutput.Kind{pgoutput.Insert}, 4, time.Second, 1},
		"handed back":               {[]pgoutput.Kind{pgoutput.Update}, 4, -time.Second, 1},
		"inserted, and handed back": {[]pgoutput.Kind{pgoutput.Insert, pgoutput.Update}, 4, -time.Second, 1},
	} {
		for _, sweepsFirst := range []bool{true, false} {
			l := loose(t, newProvider())
			sweep := func() {
				for range 2 * sweptMost {
					l.queue.claimedAhead.add(&page, l.queue.Queue)
				}
			}
			if sweepsFirst {
				sweep()
			}
			w := waker{lanes: map[string]*lane{"stripe": l}, news: newNews()}
			w.begin(at.Add(test.commit))
			for _, kind := range test.kinds {
				w.change(&pgoutput.Change{Kind: kind, ID: test.id, Exporter: "stripe", State: machine.Pending, From: machine.Leased})
			}
			if !sweepsFirst {
				sweep()
			}
			if got := l.queue.Take(10, time.Now()); len(got) != test.wakes || len(l.queue.claimedAhead.pages) > sweptMost {
				t.Errorf("%s, sweep first %t: got %v and %d pages, want %d wakes", name, sweepsFirst, got, len(l.queue.claimedAhead.pages), test.wakes)
			}
		}
	}
}
