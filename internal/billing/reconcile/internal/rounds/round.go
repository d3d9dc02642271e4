package rounds

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/repair"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// Round is one round, once it has reached all databases.
type Round struct {
	*lane.Run
	Repairs  *repair.Repairer
	Relisted map[string]int64 // by database: the last entry of unreadable items that a round of this process has read
	Number   int64
	Budget   int // the requests that it has left
}

// Half returns half of the budget. An odd request goes to each half in turn. The turns shift every 17 rounds, since a
// slow pace may give only every second round a request.
func (r *Round) Half() int { return (r.Budget + int((r.Number+r.Number/17)%2)) / 2 }

// mostChoices is how often a round chooses its buckets, while it finds entries whose items have left them.
const mostChoices = 100

// CompareWaiting lists the newly accepted items, compares as many buckets as the budget allows, and tidies up.
func (r *Round) CompareWaiting(ctx context.Context) error {
	if err := r.Shards[1:].Each(func(d *lane.Shard) error { return r.RoundTurns(d.DB).Enrol(ctx) }); err != nil {
		return err
	}
	if err := r.Each(func(d *lane.Shard) error { return ResolveReported(ctx, d) }); err != nil {
		return err
	}
	if err := r.Each(func(d *lane.Shard) error { return enterAccepted(ctx, d, r.Relisted) }); err != nil {
		return err
	}
	compared := r.compareOldest(ctx)
	tidied := r.Each(func(d *lane.Shard) error { return removeOld(ctx, d, r.Number) })
	if compared != nil && !errors.As(compared, new(stuckrows.RowErrors)) {
		return errors.Join(compared, tidied)
	}
	return errors.Join(compared, tidied, r.Shards[1:].Each(func(d *lane.Shard) error {
		_, err := d.DB.Exec(ctx, noteRoundSQL, r.Config.Exporter, r.Config.Owner, r.Config.Interval.Seconds(), float64(max(r.Budget, 0)))
		return fetch.Wrap("save the results of comparing the provider's sums", err)
	}))
}

// compareOldest compares one portion of the buckets, those that have waited longest.
func (r *Round) compareOldest(ctx context.Context) error {
	var buckets map[lane.Key]*compare.Bucket
	var requests []lane.Request
	entries := map[*lane.Shard][]int64{}
	for again, n := r.Budget > 0, 0; again && n < mostChoices; n++ {
		chosen, candidates, err := r.choose(ctx)
		if err != nil {
			return err
		}
		buckets, again = map[lane.Key]*compare.Bucket{}, false
		err = r.Each(func(d *lane.Shard) (err error) {
			var stale bool
			entries[d], stale, err = load(ctx, d, chosen, buckets)
			again = again || stale
			return err
		})
		if err != nil {
			return err
		}
		for k, b := range candidates {
			if b.Drifted { // even if none of its items waits any more
				compare.BucketAt(buckets, k)
			}
		}
		requests = slices.DeleteFunc(chosen, func(q lane.Request) bool { return lane.KeysIn(buckets, q) == nil })
	}
	compared := r.Compare(ctx, buckets, requests)
	return errors.Join(compared, r.Each(func(d *lane.Shard) error { return removeFinished(ctx, d, entries[d]) }))
}

// Compare asks the provider, and confirms or records what it finds.
func (r *Round) Compare(ctx context.Context, buckets map[lane.Key]*compare.Bucket, requests []lane.Request) error {
	most := min(len(requests), r.Budget) // spent ahead: another relay's round begins if this one outlasts the interval
	if err := r.Spend(ctx, most); err != nil {
		return err
	}
	responses, made, asking := r.Ask(ctx, requests, most)
	if err := r.Spend(ctx, made-most); err != nil {
		return errors.Join(asking, err)
	}
	findings, err := compare.Examine(ctx, r.Run, buckets, responses, false)
	if err != nil {
		return errors.Join(asking, err)
	}
	_, err = r.Repairs.Conclude(ctx, r.Run, findings, made)
	return errors.Join(asking, err)
}

// noteRoundSQL tells a database other than the first that a round has covered it.
const noteRoundSQL = `
UPDATE weir.reconcilers
   SET owner = $2,
       next_pass_at = clock_timestamp() + $3 * interval '1 second',
       reads = $4,
       reads_at = clock_timestamp()
 WHERE exporter = $1`
