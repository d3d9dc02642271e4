package compare

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/unverified"
)

// SampleAfter is how long a bucket must have waited before half of the requests go to a sample of recent usage.
const SampleAfter = 24 * time.Hour

// AddDueDrifts adds the buckets of unresolved drifts that are due, even if none of their items waits any more. It
// returns those that aren't due in any database.
func AddDueDrifts(ctx context.Context, all lane.Shards, s Scope,
	buckets map[lane.Key]*Bucket) (skip map[lane.Key]bool, err error) {
	skip = map[lane.Key]bool{}
	return skip, EachDrift(ctx, all, s, func(d Drift) {
		if !d.rests {
			b := BucketAt(buckets, d.Key)
			// Buckets that were never compared come first, unless there are so many that they never all will be.
			b.Oldest = d.checked
			if d.overdue() {
				b.Oldest = time.Unix(2, d.checked.Unix()) // after the sample, and still in order
			}
			b.Drifted = true
		}
		skip[d.Key] = buckets[d.Key] == nil || !buckets[d.Key].Drifted
	})
}

// Drift is a database's record of a bucket that differs.
type Drift struct {
	lane.Key
	In      *lane.Shard
	checked time.Time // when it was last compared
	Short   bool      // the provider had less
	rests   bool      // it isn't due yet
}

// overdue reports whether a drift has waited longer than any rests. No invoice confirms its hour until it is resolved.
func (d Drift) overdue() bool { return d.In.Now.Sub(d.checked) > SampleAfter }

const driftedSQL = `
SELECT mode, meter, customer, hour, checked_at, side = 'weir', next_check_at > clock_timestamp()
  FROM weir.drifts
 WHERE resolved_at IS NULL
   AND exporter = $1`

// EachDrift calls do for each unresolved drift in a scope.
func EachDrift(ctx context.Context, all lane.Shards, s Scope, do func(Drift)) error {
	return all.Each(func(in *lane.Shard) error {
		d := Drift{In: in}
		columns := []any{&d.Mode, &d.Meter, &d.Customer, &d.Hour, &d.checked, &d.Short, &d.rests}
		return fetch.Rows(ctx, in.DB, "read drifts", driftedSQL, in.Config.Exporter).Each(columns, func() error {
			if d.Hour = d.Hour.UTC(); s.Contains(d.Key) {
				do(d)
			}
			return nil
		})
	})
}

// UnresolvedSQL counts the unresolved drifts by side, and the reported failures, for each lane.
const UnresolvedSQL = `
SELECT exporter, sum(provider)::bigint, sum(weir)::bigint, sum(unclear)::bigint, sum(suspects)::bigint
  FROM (SELECT exporter, (side = 'provider')::int, (side = 'weir')::int, (side = 'unclear')::int, 0
          FROM weir.drifts
         WHERE resolved_at IS NULL
         UNION ALL
        SELECT exporter, 0, 0, 0, 1
          FROM weir.suspects s
         WHERE settled_at IS NULL AND NOT ` + unverified.RowSQL + `) AS noted (exporter, provider, weir, unclear, suspects)
 GROUP BY exporter`
