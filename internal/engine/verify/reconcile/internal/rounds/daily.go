package rounds

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/apart"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"
)

// This file has the rounds of Config.Daily. Each series has a time of day, which follows from its name, so the work is
// spread over the day. A series is due while it has an item that could have been compared at that time.
//
// A round's requests go, in this order:
//
//  1. to the hours that are hurried in any round, such as those with items in doubt;
//  2. to the series that are due, those with the most items first;
//  3. to the drifts that are due;
//  4. up to the usual pace, to the hours that have waited longest. So a few series are compared many times a day.

// dailyRound is the comparisons of one such round.
type dailyRound struct {
	*Round
	deadline   time.Time                    // no portion begins later, so that the round ends before the next one
	candidates map[lane.Key]*compare.Bucket // has the drifts that are due
	asked      map[lane.Series]bool
	refused    apart.RowErrors
}

// UsualRequests returns what a round would get without Config.Daily. Call it before the allowance records the round.
func UsualRequests(ctx context.Context, l *lane.Lane) (int, error) {
	if !l.Config.Daily {
		return 0, nil
	}
	usual := l.Allowance()
	usual.Daily = false
	perHour, err := usual.Pace(ctx)
	if err != nil {
		return 0, err
	}
	var since time.Duration
	var rounds float64
	err = fetch.Rows(ctx, l.Keeper(), "start a round",
		`SELECT now() - reads_at, passes::float8 FROM weir.reconcilers WHERE exporter = $1`, l.Config.Exporter).One(&since, &rounds)
	each := min(perHour*max(since.Truncate(time.Second), l.Config.Interval).Hours(), float64(l.Config.RequestsPerHour))
	return int(math.Ceil((rounds+1)*each) - math.Ceil(rounds*each)), err // with 0.5 each, every second round has one
}

// AtUsualPace returns the round as it would be without Config.Daily.
func (r *Round) AtUsualPace() *Round {
	usual := *r
	if r.Config.Daily {
		usual.Budget = min(r.Budget, r.Usual)
	}
	return &usual
}

func (r *Round) compareDaily(ctx context.Context) error {
	if r.Budget <= 0 {
		return nil
	}
	d := dailyRound{Round: r, deadline: time.Now().Add(max(r.Config.Interval/2, time.Minute)), asked: map[lane.Series]bool{}}
	err := d.run(ctx)
	return d.refused.Or(err)
}

func (r *dailyRound) run(ctx context.Context) error {
	hurried, drifts, oldest, err := r.usualChoice(ctx)
	if err != nil {
		return err
	}
	if err := r.compareAll(ctx, hurried); err != nil {
		return err
	}
	due, err := r.dueRequests(ctx)
	if err != nil {
		return err
	}
	if err := r.compareAll(ctx, due); err != nil {
		return err
	}
	wasAsked := func(q lane.Request) bool { return r.asked[q.Series] }
	if err := r.compareAll(ctx, slices.DeleteFunc(drifts, wasAsked)); err != nil {
		return err
	}
	oldest = slices.DeleteFunc(oldest, wasAsked)
	return r.compareAll(ctx, oldest[:min(len(oldest), max(0, r.Usual))])
}

// usualChoice returns the requests that a round at the usual pace would choose from.
func (r *dailyRound) usualChoice(ctx context.Context) (hurried, drifts, oldest []lane.Request, err error) {
	usual := r.AtUsualPace()
	usual.Budget = max(1, usual.Budget)
	ranked, candidates, _, err := usual.rank(ctx)
	r.candidates = candidates
	for _, q := range ranked {
		switch {
		case isHurried(q.Request):
			hurried = append(hurried, q.Request)
		case len(r.driftsIn(q.Request)) > 0:
			drifts = append(drifts, q.Request)
		default:
			oldest = append(oldest, q.Request)
		}
	}
	return hurried, drifts, oldest, err
}

// driftsIn returns the drifts that are due among the hours of a request.
func (r *dailyRound) driftsIn(q lane.Request) []lane.Key {
	return slices.DeleteFunc(lane.KeysIn(r.candidates, q), func(k lane.Key) bool { return !r.candidates[k].Drifted })
}

// sampledSQL is the part of weir.awaiting that a round reads to find what is due: up to 16 MiB, at random. A busy series
// has an entry for each round, so a sample seldom misses it, and the next round draws another.
const sampledSQL = `least(1, 16 * 2 ^ 20 / greatest(1, pg_relation_size('weir.awaiting')))`

// dueSeriesSQL returns $7 series that are due at the time $6, and about how many items a request of $8 hours covers.
const dueSeriesSQL = `
SELECT mode, meter, customer,
       sum(cardinality(items)) / (SELECT ` + sampledSQL + `)
       * least(1, $8::float8 / (1 + date_part('epoch', max(hour) - min(hour)) / 3600))
  FROM weir.awaiting a TABLESAMPLE SYSTEM (100 * ` + sampledSQL + `)
 WHERE ` + comparableSQL + `
 GROUP BY 1, 2, 3
HAVING min(greatest(oldest, hour + interval '1 hour'))
       <= date_bin('24 hours', $6::timestamptz, to_timestamp(hashtext(meter || customer) % 86400))
 ORDER BY 4 DESC
 LIMIT $7`

// dueSeries returns up to so many due series of each database, the busiest first.
func (r *dailyRound) dueSeries(ctx context.Context, removed time.Time, most int) ([]lane.Series, error) {
	items := map[lane.Series]float64{}
	err := r.Each(func(d *lane.Shard) error {
		var s lane.Series
		var n float64
		rows := fetch.Rows(ctx, d.DB, "find the series that are due", dueSeriesSQL,
			r.comparableArgs(removed, d.Limit, most, lane.MaxHours)...)
		return rows.Each([]any{&s.Mode, &s.Meter, &s.Customer, &n}, func() error {
			items[s] += n
			return nil
		})
	})
	return slices.SortedFunc(maps.Keys(items), func(a, b lane.Series) int { return cmp.Compare(items[b], items[a]) }), err
}

// comparableArgs returns the five arguments of comparableSQL, and more.
func (r *Round) comparableArgs(removed time.Time, more ...any) []any {
	return append([]any{r.Config.Exporter, r.WarnedMeters(), r.Over(), removed, r.Config.Keep.Seconds()}, more...)
}

const comparableHoursSQL = `
SELECT hour, sum(cardinality(items))
  FROM weir.awaiting a
 WHERE (a.mode, a.meter, a.customer) = ($6, $7, $8)
   AND ` + comparableSQL + `
 GROUP BY 1`

// dueRequests covers the series that are due. The requests with the most items come first.
func (r *dailyRound) dueRequests(ctx context.Context) (requests []lane.Request, err error) {
	if r.Budget <= 0 {
		return nil, nil
	}
	past, err := r.Ledger().Removal(ctx, r.Config.Keep)
	if err != nil {
		return nil, err
	}
	most := r.Budget + spareSeries
	due, err := r.dueSeries(ctx, past.Items, most)
	if err != nil {
		return nil, err
	}
	inFlight := map[lane.Key]bool{}
	if err := compare.SkipInFlight(ctx, r.Shards, r.candidates, inFlight); err != nil {
		return nil, err
	}
	for _, s := range due {
		if len(requests) >= most {
			break
		}
		items, err := itemsByHour(ctx, r.Shards, comparableHoursSQL, r.comparableArgs(past.Items, s.Mode, s.Meter, s.Customer)...)
		if err != nil {
			return nil, err
		}
		buckets := map[lane.Key]*compare.Bucket{}
		for hour := range items {
			compare.BucketAt(buckets, s.At(hour))
		}
		for _, q := range compare.Plan(buckets, inFlight) {
			requests = append(requests, r.Divide(q, items.In)...)
		}
	}
	slices.SortStableFunc(requests, func(a, b lane.Request) int { return cmp.Compare(b.Items, a.Items) })
	return requests, nil
}

// spareSeries is how many series are counted beyond the budget, since a sample is inexact and some are in flight.
const spareSeries = 50

// itemsByHour adds up the hours and numbers that a statement returns in each database.
func itemsByHour(ctx context.Context, all lane.Shards, sql string, args ...any) (lane.HourlyItems, error) {
	items := lane.HourlyItems{}
	return items, all.Each(func(d *lane.Shard) error {
		var hour time.Time
		var n int
		return fetch.Rows(ctx, d.DB, "count waiting items", sql, args...).Each([]any{&hour, &n}, func() error {
			items[hour.Unix()] += n
			return nil
		})
	})
}

// coveredHoursSQL also counts the hours that a request covers without being planned for them.
const coveredHoursSQL = `
SELECT hour, sum(cardinality(items))
  FROM weir.awaiting
 WHERE (exporter, mode, meter, customer) = ($1, $2, $3, $4)
   AND hour >= $5
   AND hour < $6
 GROUP BY 1`

// compareAll compares a portion at a time, until the budget or the time is used up.
func (r *dailyRound) compareAll(ctx context.Context, requests []lane.Request) error {
	var divided []lane.Request
	for _, q := range requests[:min(len(requests), max(0, r.Budget))] {
		items, err := itemsByHour(ctx, r.Shards, coveredHoursSQL, r.Args(q.At(q.From), time.Unix(q.To, 0))...)
		if err != nil {
			return err
		}
		divided = append(divided, r.Divide(q, items.In)...)
	}
	for len(divided) > 0 && r.Budget > 0 && time.Now().Before(r.deadline) {
		portion, rest := r.NextPortion(divided, r.Budget)
		if err := r.comparePortion(ctx, portion); err != nil {
			return err
		}
		divided = rest
	}
	return nil
}

func (r *dailyRound) comparePortion(ctx context.Context, requests []lane.Request) error {
	buckets := map[lane.Key]*compare.Bucket{}
	entries := map[*lane.Shard][]int64{}
	err := r.Each(func(d *lane.Shard) (err error) {
		entries[d], _, err = load(ctx, d, requests, buckets)
		return err
	})
	if err != nil {
		return err
	}
	var needed []lane.Request
	for _, q := range requests {
		for _, k := range r.driftsIn(q) { // even if none of its items waits any more
			compare.BucketAt(buckets, k)
		}
		if lane.KeysIn(buckets, q) != nil {
			needed = append(needed, q)
			r.asked[q.Series] = true
		}
	}
	made, compared := r.compareWithin(ctx, buckets, needed, r.Budget)
	r.Budget -= made
	r.Usual -= made
	tidied := r.Each(func(d *lane.Shard) error { return removeFinished(ctx, d, entries[d]) })
	return errors.Join(r.refused.Keep(compared), tidied)
}
