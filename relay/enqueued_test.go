package relay

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A lane that is told of items needs neither the stream nor a poll, for a few of them or for many.
func TestEnqueuedWakesTheLane(t *testing.T) {
	db := pgtest.Migrated(t)
	enqueue(t, db.Pool(), "first", 1)
	r := start(t, db.URL(), newProvider(), func(c *Config) {
		c.Replication = nil
		c.PollInterval = time.Hour
		c.SweepInterval = time.Hour
	})
	sent := 1
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: sent})
	for prefix, n := range map[string]int{"few": 2, "many": 101} {
		pgtest.Eventually(t, patience, func() bool { return !r.Status().Lanes[0].Sweeping })
		enqueue(t, db.Pool(), prefix, n)
		ids, err := fetch.Values[int64](t.Context(), db.Pool(), "read ids", `SELECT id FROM weir.deliveries WHERE open`)
		if err != nil {
			t.Fatal(err)
		}
		r.Enqueued("unknown", ids)
		r.Enqueued("stripe", ids)
		sent += n
		eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: sent})
	}
}

// Rows of the application's tables don't wait for a late stream either.
func TestLateStreamWakesSubscriptions(t *testing.T) {
	pgtest.Long(t)
	server, pool := private(t, nil)
	var wakes atomic.Int64
	r := start(t, server.URL("postgres"), newProvider(), func(c *Config) {
		unaided(c)
		c.Replication.OnInsert = func(uint32) { wakes.Add(1) }
	})
	r.streams(t)
	stopWalsender(t, pool)
	if _, err := pool.Exec(t.Context(), `CREATE TABLE public.events AS SELECT 1 AS id`); err != nil {
		t.Fatal(err)
	}
	before := wakes.Load()
	pgtest.Eventually(t, patience, func() bool { return wakes.Load() > before })
}
