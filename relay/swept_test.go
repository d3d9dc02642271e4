package relay

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication/pgoutput"
)

// The stream wakes no lane for the insert of an item that a sweep has claimed since. It does for everything else.
func TestSweepsOvertakeInserts(t *testing.T) {
	at := time.Now().Add(time.Hour) // the clocks needn't agree
	page := claimed{swept: sweptLeast}
	for i := range int64(sweptLeast) {
		page.items = append(page.items, machine.Item{ID: 2 * (sweptLeast - i), ClaimedAt: at})
	}
	for name, test := range map[string]struct {
		kind   pgoutput.Kind
		id     int64
		commit time.Duration // after the claim
		wakes  int
	}{
		"its insert":               {pgoutput.Insert, 4, -time.Second, 0},
		"an item the sweep missed": {pgoutput.Insert, 5, -time.Second, 1},
		"another item with its id": {pgoutput.Insert, 4, time.Second, 1},
		"handed back":              {pgoutput.Update, 4, -time.Second, 1},
	} {
		l := loose(t, newProvider())
		for range 2 * sweptMost {
			l.swept.add(&page)
		}
		w := waker{lanes: map[string]*lane{"stripe": l}}
		w.begin(at.Add(test.commit))
		w.change(&pgoutput.Change{Kind: test.kind, ID: test.id, Exporter: "stripe", State: machine.Pending, From: machine.Leased})
		if got := l.queue.Take(10, time.Now()); len(got) != test.wakes || len(l.swept.pages) > sweptMost {
			t.Errorf("%s: got %v and %d pages, want %d wakes", name, got, len(l.swept.pages), test.wakes)
		}
	}
}
