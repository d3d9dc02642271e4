package relay

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// overDatabase is a lane that the test drives by hand.
func overDatabase(t *testing.T, db *pgtest.DB) *lane {
	t.Helper()
	c := LaneConfig{Name: "stripe", Exporter: newProvider()}
	return laneAlone(t, c, machine.NewStore(db.Pool(), hasty()))
}

func claimN(t *testing.T, l *lane, n, want int) []machine.Item {
	t.Helper()
	c, err := l.claimer.claim(t.Context(), l.store, n)
	if err != nil || len(c.items) != want {
		t.Fatalf("want %d claimed, got %d, %v", want, len(c.items), err)
	}
	return c.items
}

// What is asked for while a pass is under way may lie where the pass has been: it makes another.
func TestSweepAskedForDuringASweep(t *testing.T) {
	// Any other transaction on the server, such as an ANALYZE, would leave the sweep owed.
	_, pool := private(t, map[string]string{"autovacuum": "off"})
	l := laneAlone(t, LaneConfig{Name: "stripe", Exporter: newProvider()}, machine.NewStore(pool, hasty()))
	enqueue(t, pool, "", 25)
	l.due.Sweep(due.Regular)
	claimN(t, l, 10, 10)
	l.due.Sweep(due.Regular)
	claimN(t, l, 10, 10)
	claimN(t, l, 10, 5)
	if !l.due.State().Sweeping {
		t.Fatal("a pass has answered a request that came after it had begun")
	}
	claimN(t, l, 10, 0)
	if toDo := l.due.State(); toDo.Sweeping || toDo.Later != 25 {
		t.Errorf("want it answered, and a timer for every lease, got %+v", toDo)
	}
}

// A query that is out of date doesn't postpone what the log has shown since.
func TestLookNeverPutsOff(t *testing.T) {
	db := pgtest.Migrated(t)
	l := overDatabase(t, db)
	enqueue(t, db.Pool(), "", 1)
	l.due.Wake(1)
	claimN(t, l, 1, 1)
	l.due.Wake(1)                           // a second wake, whose claim finds it leased
	l.due.Expect([]int64{1}, 5*time.Second) // the log tells meanwhile that it comes back
	claimN(t, l, 1, 0)
	if l.due.State().Ready > 0 || !l.due.DueBefore(time.Now().Add(6*time.Second)) {
		t.Error("the item has lost the timer from the log")
	}
}

// A wake whose row is locked for a moment is tried again, and loses nothing of what it knew.
func TestLockedRowIsLookedAtAgain(t *testing.T) {
	db := pgtest.Migrated(t)
	l := overDatabase(t, db)
	enqueue(t, db.Pool(), "", 1)
	lock, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Rollback(t.Context()) //nolint:errcheck // it is over by then
	if _, err := lock.Exec(t.Context(), `SELECT FROM weir.deliveries FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	commit := time.Now()
	l.dueLanes.Begin(commit)
	l.dueLanes.Announce(&replication.Change{Kind: replication.Insert, ID: 1, Exporter: "stripe", State: machine.Pending})
	claimN(t, l, 1, 0)
	if err := lock.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, patience, func() bool {
		c, err := l.claimer.claim(t.Context(), l.store, 1)
		if err != nil {
			t.Fatal(err)
		}
		return len(c.items) == 1 && c.items[0].DueAt.Equal(commit)
	})
}

// A claim that fails loses no wake: the table is swept.
func TestFailedClaimLosesNothing(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	r := start(t, db.URL(), p, func(c *Config) { c.PollInterval = time.Hour })
	r.streams(t)
	// Claims fail from now on.
	db.Exec(t, `ALTER TABLE weir.deliveries RENAME COLUMN cleared_at TO hidden`)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT 't', g::text, 'test', '1', '{}' FROM generate_series(1, 100) g`)
	pgtest.Eventually(t, patience, func() bool { return r.Status().Lanes[0].Sweeping })
	db.Exec(t, `ALTER TABLE weir.deliveries RENAME COLUMN hidden TO cleared_at`)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 100})
}

// A woken row that was deleted before anybody saw it is looked for until a sweep shows that it is gone.
func TestDeletedRowIsForgotten(t *testing.T) {
	db := pgtest.Migrated(t)
	l := overDatabase(t, db)
	l.due.Wake(999)
	claimN(t, l, 10, 0)
	if later := l.due.State().Later; later != 1 {
		t.Fatalf("want it looked for again, got %d timers", later)
	}
	l.due.Sweep(due.Regular)
	pgtest.Eventually(t, patience, func() bool {
		claimN(t, l, 10, 0)
		return l.due.State() == due.State{}
	})
}

// If an item's wake is lost, the lane finds out that it is due and not claimed, however busy it is with
// others.
func TestLostWakeIsMadeUpFor(t *testing.T) {
	db := pgtest.Migrated(t)
	l := overDatabase(t, db)
	l.home.Update(l.store, homewatch.Status{})
	l.peers = &presence.Presence{}
	l.progress.claimed.set(time.Now())
	enqueue(t, db.Pool(), "", 1)
	db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	db.Exec(t, `UPDATE weir.deliveries SET next_attempt_at = clock_timestamp() - interval '1 minute'`)
	if err := newWatcher(&Relay{}).checkOverdue(t.Context(), l, time.Minute); err != nil {
		t.Fatal(err)
	}
	claimN(t, l, 10, 1)
	if troubles := l.trouble.list(); len(troubles) != 0 {
		t.Errorf("nothing was in its way, got %v", troubles)
	}
}
