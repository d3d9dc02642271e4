package repair

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// HoursInDoubt returns the buckets with items in doubt, and the requests that cover them. There are none but for a while
// after a failover.
func HoursInDoubt(ctx context.Context, r *lane.Run) (buckets map[lane.Key]*compare.Bucket, requests []lane.Request, err error) {
	s := compare.Scope{To: r.Over()}
	candidates, since := map[lane.Key]*compare.Bucket{}, s.To
	err = r.EachUsed(ctx, ledger.SomeInDoubt, func(e *ledger.Entry) {
		if k := lane.KeyOf(e); s.Contains(k) {
			compare.BucketAt(candidates, k).WaitsSince(e.Accepted)
			since = ledger.Earlier(since, k.Hour)
		}
	})
	if err != nil {
		return nil, nil, err
	}
	skip, err := compare.AddDueDrifts(ctx, r.Shards, s, map[lane.Key]*compare.Bucket{})
	if err != nil {
		return nil, nil, err
	}
	if err := compare.SkipInFlight(ctx, r.Shards, candidates, skip); err != nil {
		return nil, nil, err
	}
	if requests = compare.Plan(candidates, skip); len(requests) == 0 {
		return nil, nil, nil
	}
	s.Among = candidates
	buckets, err = compare.Collect(ctx, r.Shards, s, ledger.Awaiting(since.Add(-lane.MostAhead)))
	return buckets, requests, err
}

// HurryInDoubt makes the first candidates of the buckets with items that a lost history may have sent with other values:
// their bill stays wrong until they are compared, so they don't wait behind a backlog.
func HurryInDoubt(ctx context.Context, r *lane.Run, s compare.Scope, candidates map[lane.Key]*compare.Bucket) error {
	if r.Config.Correct == nil || len(candidates) == 0 {
		return nil
	}
	return r.EachUsed(ctx, ledger.SomeInDoubt.Latest(mostHurried), func(e *ledger.Entry) {
		if k := lane.KeyOf(e); s.Contains(k) && (candidates[k] != nil || e.Accepted.Before(r.Get(e.Database).Limit)) {
			compare.BucketAt(candidates, k).Oldest = time.Unix(0, 0)
		}
	})
}

// mostHurried is how many windows and other items HurryInDoubt reads, the latest first.
const mostHurried = 10_000

const hasDoubtsSQL = `
SELECT EXISTS (SELECT FROM weir.deliveries d WHERE d.exporter = $1 AND ` + lostcommits.SQL + `)`

func hasDoubts(ctx context.Context, d *lane.Shard) (bool, error) {
	return fetch.Value[bool](ctx, d.DB, "look for items that a failover or restore left in doubt", hasDoubtsSQL, d.Config.Exporter)
}
