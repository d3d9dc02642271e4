package due

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due/queue"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// The server's clock may be anywhere: a delay counts from the commit, and starts at its arrival.
func TestAnnounce(t *testing.T) {
	commit := time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)
	tests := map[string]struct {
		change replication.Change
		in     time.Duration // when the item is looked at; below zero: never
	}{
		"insert":               {replication.Change{Kind: replication.Insert, State: machine.Pending, NextAttemptAt: commit}, 0},
		"insert, slow clock":   {replication.Change{Kind: replication.Insert, State: machine.Pending, NextAttemptAt: commit.Add(time.Hour)}, 0},
		"insert, quarantined":  {replication.Change{Kind: replication.Insert, State: machine.Quarantined}, -1},
		"retry":                {replication.Change{Kind: replication.Update, State: machine.Pending, From: machine.Leased, NextAttemptAt: commit.Add(5 * time.Second)}, 5 * time.Second},
		"requeued":             {replication.Change{Kind: replication.Update, State: machine.Pending, From: machine.Quarantined, NextAttemptAt: commit.Add(-time.Hour)}, 0},
		"leased":               {replication.Change{Kind: replication.Update, State: machine.Leased, From: machine.Pending, LeaseExpiresAt: commit.Add(time.Minute)}, time.Minute + queue.LeaseSlack},
		"accepted":             {replication.Change{Kind: replication.Update, State: machine.Accepted, From: machine.Leased}, -1},
		"gone":                 {replication.Change{Kind: replication.Delete}, -1},
		"truncated":            {replication.Change{Kind: replication.Truncate}, -1},
		"announced":            {replication.Change{Kind: replication.Removed, Count: 3}, -1},
		"another relay's lane": {replication.Change{Kind: replication.Insert, Exporter: "y", State: machine.Pending}, -1},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, l := newTestLane(nil, machine.BestEffort)
				l.queue.WakeAt(7, time.Now().Add(time.Hour)) // known from before
				change := tt.change
				change.ID = 7
				if change.Exporter == "" {
					change.Exporter = "stripe"
				}
				d.Begin(commit)
				d.Announce(&change)
				if tt.in < 0 {
					time.Sleep(59 * time.Minute)
					wantWakes(t, l)
					return
				}
				time.Sleep(max(tt.in-1, 0))
				if tt.in > 0 {
					wantWakes(t, l)
				}
				time.Sleep(time.Nanosecond)
				wantWakes(t, l, 7)
			})
		})
	}
}

func TestStreamStartsAndStops(t *testing.T) {
	d, l := newTestLane(nil, machine.BestEffort)
	d.StreamStarted()
	if owed := l.State().Sweeping; !owed || !d.Streaming() {
		t.Error("want a sweep and no polling once the stream begins")
	}
	d.StreamStopped()
	if d.Streaming() {
		t.Error("want polling once the stream has ended")
	}
}

// An item that a person moves out of a line may be what all others wait for.
func TestSweepForALineThatAPersonMoved(t *testing.T) {
	for order, want := range map[machine.Order]bool{machine.BestEffort: false, machine.StopTheLine: true} {
		d, l := newTestLane(nil, order)
		d.Announce(&replication.Change{Kind: replication.Update, ID: 1, Exporter: "stripe", From: machine.Leased, State: machine.Uncertain})
		if owed := l.State().Sweeping; owed {
			t.Errorf("%s: want no sweep after a settle", order)
		}
		d.Announce(&replication.Change{Kind: replication.Update, ID: 1, Exporter: "stripe", From: machine.Uncertain, State: machine.Accepted})
		if owed := l.State().Sweeping; owed != want {
			t.Errorf("%s: want a sweep %v, got %v", order, want, owed)
		}
	}
}
