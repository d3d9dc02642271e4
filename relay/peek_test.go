package relay

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication/pgoutput"
)

// An item that commits behind a bulk is claimed while the stream still sends the bulk, also if the bulk is another
// lane's. Small transactions cause no peek.
func TestItemBehindABulkNeedsNoWake(t *testing.T) {
	for _, bulkLane := range []string{"stripe", "other"} {
		t.Run(bulkLane, func(t *testing.T) {
			const bulk = peekEvery + 2*sortPage
			db := pgtest.Migrated(t)
			l := overDatabase(t, db)
			d := &waker{lanes: map[string]*lane{"stripe": l}}
			db.Exec(t, `INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
				SELECT $1, 't', g::text, 'test', '1', '{}' FROM generate_series(1, $2::int) g`, bulkLane, bulk)
			enqueue(t, db.Pool(), "behind", 1)
			arrive := func(from, to int64, exporter string) {
				for id := from; id <= to; id++ {
					d.change(&pgoutput.Change{Kind: pgoutput.Insert, ID: id, Exporter: exporter, State: machine.Pending})
				}
			}
			for range 2 {
				d.begin(time.Now())
				arrive(1, peekEvery-1, "elsewhere")
			}
			claimN(t, l, 10, 0)

			d.begin(time.Now())
			arrive(1, peekEvery, bulkLane)
			c, err := l.claim(t.Context(), l.store, 2*sortPage)
			if err != nil {
				t.Fatal(err)
			}
			if !slices.ContainsFunc(c.items, func(it machine.Item) bool { return it.SubjectRef == "behind1" }) {
				t.Errorf("the item behind the bulk isn't among the first %d", len(c.items))
			}
			for _, it := range c.items {
				if it.ID > 2*sortPage && it.ID <= bulk {
					t.Fatalf("item %d of the bulk has overtaken earlier ones", it.ID)
				}
			}
			if l.arriving.Load() != 0 {
				t.Error("the next claim would peek again")
			}
		})
	}
}
