package burst

import (
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/lab/effort"
)

// Group is the items with the ids from First to Last.
type Group struct{ First, Last int64 }

// IDs returns the group's first n ids.
func (g Group) IDs(n int) []int64 {
	ids := make([]int64, n)
	for i := range ids {
		ids[i] = g.First + int64(i)
	}
	return ids
}

// Lane is the lane of most items.
const Lane = "stripe"

// sourcePrefix makes the indexes of the lines one level deeper than the others, as they are with 50,000 items. That is
// enough for the planner to avoid them if it takes all for empty.
var sourcePrefix = strings.Repeat("s", 200)

// Source returns the source of the item with this id.
func Source(id int64) string { return fmt.Sprint(sourcePrefix, 10+id%20) }

// These are the items after the burst. They are in 100 lines by key and in 20 by source, and have the lease_token 1 if they
// were ever claimed. Each large group lies in the way of some wrong plan.
var (
	Confirmed = Group{First: 1, Last: 2000}
	Accepted  = Group{First: 2001, Last: 3200}
	Foreign   = Group{First: 3201, Last: 4400} // pending in the lane "other"
	Pending   = Group{First: 4401, Last: 7400}
	Leased    = Group{First: 7401, Last: 7410} // their leases have expired
	Uncertain = Group{First: 7411, Last: 7420} // in the lane "other"
	Alone     = Group{First: 7421, Last: 7421} // pending, and the only item of its key and source
)

// Moment is what the tables held when Postgres vacuumed and analyzed them.
type Moment struct {
	name          string
	before, after string // the statements before and after that
}

var (
	// empty is a new installation.
	empty = Moment{name: "empty", after: Confirmed.enqueue(Lane) + Confirmed.set(confirmed) + burstSQL}
	// Emptied is a healthy day: nothing is open.
	Emptied = Moment{name: "emptied", before: Confirmed.enqueue(Lane) + Confirmed.set(confirmed), after: burstSQL}

	// FewMoments are the two at which most wrong plans are made. The full run of the tests has all.
	FewMoments = effort.Pick([]Moment{empty, Emptied}, AllMoments)

	// AllMoments also has tables that were small, or full of items in one state.
	AllMoments = []Moment{
		empty,
		Emptied,
		allOpen("one item", 1),
		allOpen("a page of items", 350), // they fit one page of the primary key, but not of the index of open items
		allOpen("all open", Confirmed.Last),
		{
			name:   "all uncertain",
			before: Confirmed.enqueue(Lane) + Confirmed.set(uncertain),
			after:  Confirmed.set(confirmed) + "DELETE FROM weir.attention;" + burstSQL,
		},
		{name: "the burst", before: Confirmed.enqueue(Lane) + Confirmed.set(confirmed) + burstSQL},
	}
)

// allOpen returns a moment with n items, which are all open.
func allOpen(name string, n int64) Moment {
	first := Group{First: 1, Last: n}
	later := Group{First: n + 1, Last: Confirmed.Last}
	return Moment{name: name, before: first.enqueue(Lane), after: later.enqueue(Lane) + Confirmed.set(confirmed) + burstSQL}
}

var burstSQL = Accepted.enqueue(Lane) + Accepted.set(accepted) +
	Foreign.enqueue("other") +
	Pending.enqueue(Lane) +
	Leased.enqueue(Lane) + Leased.set(leased) +
	Uncertain.enqueue("other") + Uncertain.set(uncertain) + `
SELECT weir.refresh_attention();
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, order_key, source)
VALUES ('tenant', 'alone', 'test', '1', '{"value": 1}', 'alone', 'alone');`

func (g Group) enqueue(lane string) string {
	return fmt.Sprintf(`
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload, order_key, source)
SELECT 'tenant', 'item-' || i, '%s', 'test', '1', jsonb_build_object('value', 1, 'customer', 'cus_' || i %% 100),
       'k' || i %% 100, '%s' || 10 + i %% 20
  FROM generate_series(%d, %d) i;`, lane, sourcePrefix, g.First, g.Last)
}

// These are the columns of each state.
const (
	leased    = `state = 'leased', lease_owner = 'gone', lease_expires_at = now()`
	accepted  = `state = 'accepted', accepted_at = clock_timestamp()`
	confirmed = `state = 'confirmed', accepted_at = now(), confirmed_at = now(), last_error = NULL`
	uncertain = `state = 'uncertain', last_error = 'timeout'`
)

// set puts the items into a state, past the trigger that allows only transitions.
func (g Group) set(columns string) string {
	return fmt.Sprintf(`
SET session_replication_role = replica;
UPDATE weir.deliveries SET %s, lease_token = 1, attempts = 1, first_attempt_at = now() WHERE id BETWEEN %d AND %d;
RESET session_replication_role;`, columns, g.First, g.Last)
}

const stopAutovacuumSQL = `
ALTER TABLE weir.outbox SET (autovacuum_enabled = false);
ALTER TABLE weir.deliveries SET (autovacuum_enabled = false);
ALTER TABLE weir.attention SET (autovacuum_enabled = false);`

// returnIDsSQL takes back the ids that probes have drawn, so that each group gets its own.
const returnIDsSQL = `SELECT setval('weir.outbox_id_seq', coalesce(max(id), 0) + 1, false) FROM weir.outbox`

const vacuumSQL = `VACUUM ANALYZE weir.outbox, weir.deliveries, weir.attention, weir.attempts, weir.operations`
