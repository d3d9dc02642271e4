package relay

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// large enqueues n items, each with the largest payload that fits.
func large(t *testing.T, db *pgtest.DB, n int) {
	t.Helper()
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT 't', g::text, 'test', '1', jsonb_build_object('text', repeat('x', 1048000)) FROM generate_series(1, $1::int) g`, n)
}

// Memory is bounded in bytes, not in items.
func TestLargePayloadsTakeLittleMemory(t *testing.T) {
	pgtest.Long(t)
	const n = 120
	for _, streams := range []bool{true, false} {
		t.Run(fmt.Sprintf("streams %v", streams), func(t *testing.T) {
			db := pgtest.Migrated(t)
			large(t, db, n)
			p := newProvider() // 800 items may be in flight
			var most atomic.Int64
			p.during = func(context.Context, []machine.Item) { most.Store(max(most.Load(), inUse())) }
			before := inUse()
			r := start(t, db.URL(), p, func(c *Config) {
				if !streams {
					c.Replication = nil
				}
			})
			pgtest.Eventually(t, 10*patience, func() bool { _, items := p.most(); return items == n }) // each call measures the heap
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: n})
			if grown := most.Load() - before; grown > schedule.PayloadBound+schedule.PayloadBound/2 {
				t.Errorf("the heap grew by %d MiB, want about %d at most", grown>>20, schedule.PayloadBound>>20)
			}
			if times, _ := p.most(); times != 1 {
				t.Errorf("an item was sent %d times", times)
			}
			pgtest.Eventually(t, patience, func() error { // the lane lets go of an item after it has passed on its outcome
				if held := schedule.PayloadBound - r.lanes[0].flow.PayloadsLeft(); held != 0 {
					return fmt.Errorf("%d bytes are counted that nobody holds", held)
				}
				return nil
			})
		})
	}
}

// Where payloads turn out to be larger than was known, what doesn't fit goes back at once, and at no cost.
func TestPayloadsThatDontFitGoBack(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	l := overDatabase(t, db)
	large(t, db, 40)
	l.due.Sweep(due.Regular)
	c, err := l.claimer.claim(t.Context(), l.store, 100)
	if err != nil || len(c.items) != 40 {
		t.Fatalf("want all claimed, got %d, %v", len(c.items), err)
	}
	whole := 0
	for _, it := range c.items {
		if it.Unread == (len(it.Payload) > 0) {
			t.Errorf("item %d: unread %v, payload of %d bytes", it.ID, it.Unread, len(it.Payload))
		}
		if !it.Unread {
			whole++
		}
	}
	if whole != schedule.PayloadBound/1048000 {
		t.Errorf("%d payloads were read", whole)
	}
}

func TestItemsThatWentBackAreSentOnce(t *testing.T) {
	db := pgtest.Migrated(t)
	large(t, db, 40)
	p := newProvider()
	start(t, db.URL(), p, nil)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 40})
	if times, _ := p.most(); times != 1 {
		t.Errorf("an item was sent %d times", times)
	}
	var attempts int
	if err := db.Pool().QueryRow(t.Context(), `SELECT max(attempts) FROM weir.deliveries`).Scan(&attempts); err != nil || attempts != 1 {
		t.Errorf("want what went back to have cost nothing, got %d attempts, %v", attempts, err)
	}
}
