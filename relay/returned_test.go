package relay

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// The log shows that an item has gone back to pending before the table does. The item must not wait for the end of the
// lease that the table still shows.
func TestReturnedBeforeItIsVisible(t *testing.T) {
	db := pgtest.Migrated(t)
	l := overDatabase(t, db)
	show := func(kind replication.ChangeKind, from machine.State) {
		l.dueLanes.Begin(time.Now())
		l.dueLanes.Announce(&replication.Change{Kind: kind, ID: 1, Exporter: "stripe", From: from, State: machine.Pending})
	}
	enqueue(t, db.Pool(), "", 1)
	show(replication.Insert, "")
	claimN(t, l, 1, 1)
	show(replication.Update, machine.Leased)
	claimN(t, l, 1, 0)
	if !l.due.DueBefore(time.Now().Add(hiddenWaits)) {
		t.Fatalf("want another claim within %v", hiddenWaits)
	}
}
