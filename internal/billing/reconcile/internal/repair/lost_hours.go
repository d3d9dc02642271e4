package repair

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// A lost history may have sent usage for an hour of which this one has no item, so nothing waits to be compared there.
// Rounds therefore go once through the hours of each lost time, for every series that had usage within a day of it.

// loss is a time in which a lost history may have sent items.
type loss struct {
	From, To time.Time // full hours; a window is sent after its end, so they begin earlier
	Began    time.Time
	Ended    time.Time
	Compared bool
	After    []string // the meter and the customer that were compared last
}

// lossesSQL leaves out the time of which providers no longer take usage.
const lossesSQL = `
SELECT date_bin('1 hour', greatest(lower(g) - interval '2 hours', now() - interval '35 days'), '2000-01-01Z'),
       date_bin('1 hour', upper(g), '2000-01-01Z') + interval '1 hour',
       lower(g), upper(g), (upper(g) <= r.lost_until) IS TRUE, r.lost_after
  FROM weir.home h
 CROSS JOIN unnest(h.gaps) g
  LEFT JOIN weir.reconcilers r ON r.exporter = $1
 WHERE NOT lower_inf(g)
   AND upper(g) > now() - interval '35 days'
 ORDER BY g`

func readLosses(ctx context.Context, d *lane.Shard) ([]loss, error) {
	return fetch.Structs[loss](ctx, d.DB, "read when a failover or restore lost commits", lossesSQL, d.Config.Exporter)
}

// nextLoss returns a loss whose hours are over and not yet compared, and its database; or nil.
func nextLoss(ctx context.Context, all lane.Shards) (*lane.Shard, *loss, error) {
	for _, d := range all {
		losses, err := readLosses(ctx, d)
		if err != nil {
			return nil, nil, d.Wrap(err)
		}
		if i := slices.IndexFunc(losses, func(l loss) bool { return !l.Compared }); i >= 0 && !losses[i].To.After(all.Over()) {
			return d, &losses[i], nil
		}
	}
	return nil, nil, nil
}

const (
	comparedAroundSQL = `
SELECT meter, customer FROM weir.buckets WHERE exporter = $1 AND mode = $2 AND hour >= $3 AND hour < $4
 UNION
SELECT meter, customer FROM weir.awaiting WHERE exporter = $1 AND mode = $2 AND hour >= $3 AND hour < $4 AND meter <> ''`

	// countedAroundSQL returns a window of each destination.
	countedAroundSQL = `
SELECT (s.w).tenant_key, a.address, a.mapping_version, $4::timestamptz - interval '24 hours'
  FROM (SELECT DISTINCT ON (tenant_key, meter, destination) w
          FROM weir.windows w
         WHERE date_bin('1 hour', from_at, '2000-01-01Z') >= $3 AND date_bin('1 hour', from_at, '2000-01-01Z') < $4
            OR aggregate IN ('last', 'max', 'unique') AND from_at < $4 AND to_at > $3
         ORDER BY tenant_key, meter, destination, from_at DESC) s,
       weir.address(s.w) a
 WHERE a.address ->> 'lane' = $1
   AND a.address ->> 'mode' = $2`
)

// seriesAround returns the meters and customers that the database has usage of within a day of the loss, in order, after l.After.
func seriesAround(ctx context.Context, d *lane.Shard, l *loss) ([][2]string, error) {
	found := map[[2]string]bool{}
	args := []any{d.Config.Exporter, d.Config.Records.Mode(), l.From.Add(-24 * time.Hour), l.To.Add(24 * time.Hour)}
	var name [2]string
	rows := fetch.Rows(ctx, d.DB, "list the customers and meters with usage around a failover or restore", comparedAroundSQL, args...)
	if err := rows.Each([]any{&name[0], &name[1]}, func() error { found[name] = true; return nil }); err != nil {
		return nil, err
	}
	err := d.Part().EachWindow(ctx, ledger.Windows{SQL: countedAroundSQL, Args: args[2:]}, func(_ string, u ledger.Usage) {
		found[[2]string{u.Meter, u.Customer}] = true
	})
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(found, func(name [2]string, _ bool) bool { return slices.Compare(name[:], l.After) <= 0 })
	return slices.SortedFunc(maps.Keys(found), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }), nil
}

const progressSQL = `UPDATE weir.reconcilers SET lost_until = coalesce($2, lost_until), lost_after = $3 WHERE exporter = $1`

// CompareLost compares the hours of a loss for as many series as the budget allows, and records those that differ. It
// returns how many requests that took.
func (r *Repairer) CompareLost(ctx context.Context, all *lane.Run, budget int) (made int, err error) {
	d, l, err := nextLoss(ctx, all.Shards)
	if err != nil || l == nil || budget <= 0 {
		return 0, err
	}
	left, err := seriesAround(ctx, d, l)
	if err != nil {
		return 0, d.Wrap(err)
	}
	var requests [][]lane.Request
	wanted := map[lane.Key]*compare.Bucket{}
	for _, name := range left[:min(budget, len(left))] {
		s, hours := lane.Series{Mode: r.Config.Records.Mode(), Meter: name[0], Customer: name[1]}, map[lane.Key]*compare.Bucket{}
		for hour := l.From.Unix(); hour < l.To.Unix(); hour += 3600 {
			compare.BucketAt(hours, s.At(hour))
		}
		maps.Copy(wanted, hours)
		if requests = append(requests, compare.Plan(hours, nil)); len(wanted) > r.Config.MaxItems {
			break
		}
	}
	buckets, err := compare.Collect(ctx, all.Shards, compare.Scope{Among: wanted}, ledger.Awaiting(l.From.Add(-lane.MostAhead)))
	if err != nil {
		return 0, err
	}
	var responses []lane.Response
	var asking error
	for i := 0; i < len(requests) && made < budget && asking == nil; i++ {
		some, n, err := r.Ask(ctx, requests[i], math.MaxInt) // a series is finished, or a small budget would never get past it
		if made, asking = made+n, errors.Join(err, r.Spend(ctx, n)); asking == nil {
			responses, l.After, left = append(responses, some...), left[0][:], left[1:]
		}
	}
	findings, err := compare.Examine(ctx, all, buckets, responses, true)
	if err != nil {
		return made, errors.Join(asking, err)
	}
	findings = slices.DeleteFunc(findings, func(f compare.Comparison) bool { return f.Status != proof.Differs })
	searches, err := r.Conclude(ctx, all, findings, made)
	if made += searches; err != nil {
		return made, errors.Join(asking, err)
	}
	var until *time.Time
	if len(left) == 0 {
		until, l.After = &l.Ended, nil
	}
	if err = r.RoundTurns(d.DB).Enrol(ctx); err == nil {
		_, err = d.DB.Exec(ctx, progressSQL, r.Config.Exporter, until, l.After)
	}
	return made, errors.Join(asking,
		fetch.Wrap("save the progress of comparing the hours that a failover or restore has affected", d.Wrap(err)))
}

// HasWork reports whether a database has items in doubt, or a lost time that is to be compared.
func HasWork(ctx context.Context, r *lane.Lane) (any bool, err error) {
	all, err := r.Reach(ctx)
	if err != nil {
		return false, err
	}
	if _, l, err := nextLoss(ctx, all.Shards); err != nil || l != nil {
		return l != nil, err
	}
	err = all.Each(func(d *lane.Shard) (err error) {
		if !any {
			any, err = hasDoubts(ctx, d)
		}
		return err
	})
	return any, err
}
