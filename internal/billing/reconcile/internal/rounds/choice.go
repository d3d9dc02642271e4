package rounds

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/repair"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file chooses the buckets of a round from weir.awaiting, and reads their items.

// comparableSQL is a condition for a, an entry. Buckets that can't be compared, and drifts that aren't due, would otherwise
// stay at the head of the list for ever.
const comparableSQL = `a.exporter = $1
       AND a.meter <> ''
       AND a.meter <> ALL ($2::text[])
       AND a.hour < $3
       AND a.hour > greatest($4, now() - $5 * interval '1 second')
       AND (a.mode, a.meter, a.customer, a.hour) NOT IN (
           SELECT mode, meter, customer, hour FROM weir.drifts WHERE exporter = $1 AND resolved_at IS NULL AND next_check_at > now())`

// waitingSQL reads the first $6 entries, and all others of the first $7 series: a request covers those at no cost.
const waitingSQL = `
WITH head AS MATERIALIZED (
    SELECT id, mode, meter, customer, hour, oldest, cardinality(items) AS items
      FROM (SELECT * FROM weir.awaiting ORDER BY id OFFSET 0) a -- or the planner may read all entries, and sort them
     WHERE ` + comparableSQL + `
     ORDER BY id
     LIMIT $6
)
TABLE head
UNION
SELECT e.*
  FROM (SELECT mode, meter, customer FROM head GROUP BY 1, 2, 3 ORDER BY min(oldest) LIMIT $7) s,
       LATERAL (SELECT id, mode, meter, customer, hour, oldest, cardinality(items)
                  FROM weir.awaiting a
                 WHERE (a.mode, a.meter, a.customer) = (s.mode, s.meter, s.customer)
                   AND ` + comparableSQL + `
                OFFSET 0) e`

// spareEntries is how many entries waiting reads beyond the budget, since some belong to one series or are in flight.
const spareEntries = 1000

// addWaiting adds the buckets that have waited longest, without their items, and the number of items of each.
func addWaiting(ctx context.Context, d *lane.Shard, s compare.Scope, removed time.Time, budget int,
	buckets map[lane.Key]*compare.Bucket, items map[lane.Key]int64) error {
	rows := fetch.Rows(ctx, d.DB, "list the hours that wait to be compared",
		waitingSQL, d.Config.Exporter, d.WarnedMeters(), s.To, removed, d.Config.Keep.Seconds(),
		min(budget+spareEntries, d.Config.MaxItems), budget)
	var k lane.Key
	var oldest time.Time
	var n int64
	return rows.Each([]any{new(int64), &k.Mode, &k.Meter, &k.Customer, &k.Hour, &oldest, &n}, func() error {
		k.Hour = k.Hour.UTC()
		compare.BucketAt(buckets, k).WaitsSince(oldest)
		items[k] += n
		return nil
	})
}

// rank returns requests in the order of their urgency, the buckets that they were planned for, and the items of those.
func (r *Round) rank(ctx context.Context) (askable []lane.Response, candidates map[lane.Key]*compare.Bucket, items map[lane.Key]int64, err error) {
	if len(r.WarnedMeters()) > 0 { // they may have been created since
		if _, err := r.Meters(ctx); err != nil {
			return nil, nil, nil, err
		}
	}
	past, err := r.Ledger().Removal(ctx, r.Config.Keep)
	if err != nil {
		return nil, nil, nil, err
	}
	s := compare.Scope{To: r.Over()}
	items = map[lane.Key]int64{}
	candidates = map[lane.Key]*compare.Bucket{}
	if err := r.Each(func(d *lane.Shard) error { return addWaiting(ctx, d, s, past.Items, r.Budget, candidates, items) }); err != nil {
		return nil, nil, nil, err
	}
	if err := r.hurry(ctx, past.Items, candidates, items); err != nil {
		return nil, nil, nil, err
	}
	skip, err := compare.AddDueDrifts(ctx, r.Shards, s, candidates)
	if err != nil {
		return nil, nil, nil, err
	}
	if err := repair.HurryInDoubt(ctx, r.Run, s, candidates); err != nil {
		return nil, nil, nil, err
	}
	if err := repair.HurryUnvouched(ctx, r.Run, s, candidates); err != nil {
		return nil, nil, nil, err
	}
	if err := compare.SkipInFlight(ctx, r.Shards, candidates, skip); err != nil {
		return nil, nil, nil, err
	}
	for k, b := range candidates { // as the oldest, forgotten buckets would always come first
		skip[k] = skip[k] || past.Covers(k.Hour, b.Drifted)
	}
	askable, _, err = r.Comparable(ctx, compare.Plan(candidates, skip))
	return askable, candidates, items, err
}

// choose returns the requests that the budget allows, and the buckets that they were chosen from.
func (r *Round) choose(ctx context.Context) (requests []lane.Request, candidates map[lane.Key]*compare.Bucket, err error) {
	askable, candidates, items, err := r.rank(ctx)
	var held int64
	for _, q := range askable { // as many as the budget and MaxItems allow, but at least one
		for _, k := range lane.KeysIn(items, q.Request) {
			held += items[k]
			// A series with an item in each second fits into one request. A customer with many such series needs more.
			if held > 2*int64(r.Config.MaxItems) {
				q.To = k.Hour.Unix() + 3600
				break
			}
		}
		if len(requests) == r.Budget || len(requests) > 0 && held > int64(r.Config.MaxItems) {
			break
		}
		requests = append(requests, q.Request)
	}
	return requests, candidates, err
}

// listing is a row of weir.awaiting.
type listing struct {
	ID    int64
	Items []int64
}

const entriesSQL = `
SELECT id, items
  FROM weir.awaiting
 WHERE exporter = $1
   AND mode = $2
   AND meter = $3
   AND customer = $4
   AND hour >= $5
   AND hour < $6`

// load adds the items of the buckets that the requests cover. It returns the ids of their entries. Entries without such
// an item would take a request's place in every round: it lists them anew, and reports that as stale.
func load(ctx context.Context, d *lane.Shard, requests []lane.Request,
	buckets map[lane.Key]*compare.Bucket) (entries []int64, stale bool, err error) {
	for _, q := range requests {
		s := compare.Scope{Mode: q.Mode, Meter: q.Meter, Customer: q.Customer, From: time.Unix(q.From, 0), To: time.Unix(q.To, 0)}
		listed, err := fetch.Structs[listing](ctx, d.DB, "read waiting items",
			entriesSQL, d.Config.Exporter, s.Mode, s.Meter, s.Customer, s.From, s.To)
		if err != nil {
			return nil, false, err
		}
		if len(listed) == 0 {
			continue
		}
		var all []int64
		for _, entry := range listed {
			all = append(all, entry.Items...)
		}
		if _, err := compare.Group(ctx, d, s, buckets, ledger.Accepted(all)); err != nil {
			return nil, false, err
		}
		found := all[:0]
		for _, k := range lane.KeysIn(buckets, q) {
			found = append(found, buckets[k].IDs(d.Label)...)
		}
		slices.Sort(found)
		isFound := func(id int64) bool {
			_, is := slices.BinarySearch(found, id)
			return is
		}
		for _, entry := range listed {
			if slices.ContainsFunc(entry.Items, isFound) {
				entries = append(entries, entry.ID)
			} else if stale, err = true, relist(ctx, d, entry.ID); err != nil {
				return nil, false, err
			}
		}
	}
	return entries, stale, nil
}
