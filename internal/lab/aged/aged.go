// Package aged puts a test's items into the forms that old items have.
package aged

import (
	_ "embed"
	"math"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Backdate sets the time at which items were enqueued to an expression of o and d, their two rows.
func Backdate(t testing.TB, db fetch.Writer, to string) {
	t.Helper()
	force(t, db, `
UPDATE weir.outbox o SET inserted_at = coalesce(`+to+`, inserted_at) FROM weir.deliveries d WHERE d.id = o.id`)
}

// Finish makes each pending item one that was enqueued and accepted three days earlier.
func Finish(t testing.TB, db fetch.Writer) {
	t.Helper()
	Backdate(t, db, `CASE d.state WHEN 'pending' THEN o.inserted_at - interval '72 hours' END`)
	force(t, db, `
UPDATE weir.deliveries d
   SET state = 'accepted', from_state = 'leased', attempts = 1, lease_token = 1,
       first_attempt_at = o.inserted_at, accepted_at = o.inserted_at
  FROM weir.outbox o
 WHERE o.id = d.id AND d.state = 'pending'`)
}

func force(t testing.TB, db fetch.Writer, sql string) {
	t.Helper()
	if _, err := db.Exec(t.Context(), `SET LOCAL session_replication_role = replica;`+sql); err != nil {
		t.Fatal(err)
	}
}

const (
	planSQL = `SELECT count(weir.plan_packs(ids, array_fill(ids[1], ARRAY[cardinality(ids)])))
  FROM (SELECT array_agg(id ORDER BY id) FROM weir.deliveries HAVING count(*) > 0) d (ids)`
	packSQL = `SELECT weir.pack('stripe', ARRAY(SELECT id FROM weir.deliveries))`
)

// Pack packs all items of the lane stripe that weir.may_pack allows, and returns how many.
func Pack(t testing.TB, db fetch.DB) int64 {
	t.Helper()
	number(t, db, planSQL)
	return number(t, db, packSQL)
}

//go:embed merge.sql
var mergeSQL string

// Merge leaves the lane stripe as release 0.12.0 did with that usage.merge_after. It returns how many items it has removed.
func Merge(t testing.TB, db fetch.DB, after time.Duration) int64 {
	t.Helper()
	return number(t, db, mergeSQL, 0, math.MaxInt64, after.Seconds(), "stripe")
}

func number(t testing.TB, db fetch.DB, sql string, args ...any) int64 {
	t.Helper()
	n, err := fetch.Value[int64](t.Context(), db, "age the items", sql, args...)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
