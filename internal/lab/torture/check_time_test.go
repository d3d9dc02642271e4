package torture

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

// A backlog may stand still after the last fault only while one of its items isn't due.
func TestCheckFlow(t *testing.T) {
	for _, c := range []struct {
		name         string
		due, claimed time.Duration // after the last fault
		fails        bool
	}{
		{name: "claimed in time", claimed: stallMost - time.Second},
		{name: "claimed late", claimed: stallMost + time.Second, fails: true},
		{name: "due late", due: stallMost, claimed: stallMost + time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			ended := time.Now()
			w := &world{journal: newJournal(), faultsEnded: ended}
			for at := tick; at <= c.claimed; at += tick {
				w.stopwatch.tick(ended.Add(at))
			}
			w.history = &history{rows: map[int64][]*version{1: {
				{id: 1, lsn: 1, exporter: "stripe", state: machine.Pending, commit: ended.Add(-time.Hour), next: ended.Add(c.due)},
				{id: 1, lsn: 2, exporter: "stripe", state: machine.Leased, commit: ended.Add(c.claimed)},
			}}}
			w.checkFlow()
			if w.failed() != c.fails {
				t.Errorf("got the findings %v", w.faults)
			}
		})
	}
}
