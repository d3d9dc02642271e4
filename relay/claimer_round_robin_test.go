package relay

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// After another relay has sent the backlog that waited for its turn here, a few claims reach the new items behind it,
// and miss none of them.
func TestTurnsPassWhatAnotherRelayHasSent(t *testing.T) {
	const backlog = 2000
	const newItems = 10
	db := pgtest.Migrated(t)
	enqueue(t, db.Pool(), "old", backlog)
	c := build(t, db.URL(), keyedProvider{newProvider()}, nil).lanes[0].claimer
	for id := range int64(backlog) {
		c.due.Wake(id + 1)
	}
	for more := true; more; {
		var err error
		more, err = c.due.Sort(t.Context(), c.store, backlog)
		if err != nil {
			t.Fatal(err)
		}
	}
	other := start(t, db.URL(), newProvider(), func(c *Config) { c.Replication = nil })
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: backlog})
	if err := other.stop(); err != nil {
		t.Fatal(err)
	}
	enqueue(t, db.Pool(), "new", newItems)
	for id := range int64(newItems) {
		c.due.Wake(backlog + id + 1)
	}

	next := int64(backlog + 1)
	for range 2*newItems + 10 {
		got, err := c.claimRoundRobin(t.Context(), c.store, 1)
		if err != nil {
			t.Fatal(err)
		}
		for _, it := range got.items {
			if it.ID != next {
				t.Fatalf("claimed item %d, want %d", it.ID, next)
			}
			next++
		}
	}
	if claimed := next - backlog - 1; claimed != newItems {
		t.Errorf("claimed %d of the %d new items", claimed, newItems)
	}
}
