package due

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// countedStatements counts the statements that claim, look up or settle items.
type countedStatements struct {
	DB
	count atomic.Int64
}

func (c *countedStatements) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	if strings.Contains(sql, "lease_expires_at") {
		c.count.Add(1)
	}
	return c.DB.Query(ctx, sql, args...)
}

// A transaction's items cost one claim and one settle, whoever tells the lane of them, how often and in which order.
// The test takes each step of the relay itself, so the counts don't depend on timing.
func TestStatementsForEachItem(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := &countedStatements{DB: pgtest.Open(t, db.URL(), machine.SessionParameters())}
	ctx := t.Context()
	for _, test := range []struct {
		items int
		steps string
		want  int64
	}{
		{1, "stream", 2},
		{1, "stream enqueued look", 2},
		{1, "stream look enqueued", 2},
		{1, "enqueued stream look", 2},
		{1, "enqueued look stream", 2},
		{1, "look stream enqueued", 2},
		{100, "enqueued stream", 2},
		{100, "look stream", 2},
		{101, "enqueued look stream", 2},
		{101, "stream enqueued look", 2},
		{101, "look late stream", 3}, // a sweep also asks what is due next
		{101, "enqueued late stream", 3},
	} {
		for _, order := range []machine.Order{machine.BestEffort, machine.PerKey} {
			t.Run(fmt.Sprint(order, " ", test.items, " ", test.steps), func(t *testing.T) {
				lanes, l := newTestLane(pool, order)
				lanes.streaming.Store(true)
				lanes.pollsOften.Store(true) // or the transactions of other tests would make a sweep repeat
				ids := enqueue(t, db.Pool(), t.Name(), test.items)
				committed := time.Now()
				pool.count.Store(0)
				accepted := 0
				for step := range strings.FieldsSeq(test.steps) {
					switch step {
					case "stream":
						lanes.Begin(committed)
						for _, id := range ids {
							lanes.Announce(&replication.Change{Kind: replication.Insert, ID: id, Exporter: "stripe", State: machine.Pending})
						}
					case "enqueued":
						l.Found(ids)
					case "look":
						if _, err := newLookout(lanes, nil).wake(ctx); err != nil {
							t.Fatal(err)
						}
					case "late":
						lanes.sweepForBulks()
					}
					accepted += claimAndAccept(t, l, 1000)
				}
				if got := pool.count.Load(); got != test.want || accepted != test.items {
					t.Errorf("%d statements for %d items, want %d for %d", got, accepted, test.want, test.items)
				}
			})
		}
	}
}
