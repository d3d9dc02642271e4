package reconcile

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/machine"
)

// The bucket must still hold what was compared: of two rounds at the same time, only one succeeds.
const addToBucketSQL = `
INSERT INTO weir.buckets AS b (exporter, mode, meter, customer, hour, events, value, last_at, last_value)
VALUES ($1, $2, $3, $4, $5, $6, $7::numeric, $8, $9::numeric)
    ON CONFLICT (exporter, mode, meter, customer, hour) DO UPDATE
   SET events = b.events + excluded.events,
       value = b.value + excluded.value,
       last_at = excluded.last_at,
       last_value = excluded.last_value,
       updated_at = clock_timestamp()
 WHERE b.events = $10
   AND b.value = $11::numeric`

const resolveSQL = `
UPDATE weir.drifts
   SET resolved_at = clock_timestamp(),
       checked_at = clock_timestamp()
 WHERE ` + keySQL + `
   AND resolved_at IS NULL`

// errChanged rolls a confirmation back: the bucket no longer holds what was compared. The next round compares it again.
var errChanged = errors.New("the bucket has changed since it was compared")

// confirm confirms the items of a bucket that agrees, one portion a transaction. Each database's weir.buckets has only what
// is confirmed in that database. So after a crash between two portions or databases the total is the same, and the
// remaining items are compared again.
//
// ORDER: an item that a twin stands for is confirmed after all others. A confirmed twin then proves that a bucket has the value.
func (r *Reconciler) confirm(ctx context.Context, f *Comparison) (confirmed int, err error) {
	var refused machine.RowErrors
	for _, repeats := range []bool{false, true} {
		if repeats && len(refused) > 0 {
			break
		}
		for _, p := range f.bucket.portions() {
			shares := slices.DeleteFunc(slices.Clone(p.shares), func(s share) bool { return s.repeats != repeats })
			if len(shares) == 0 {
				continue
			}
			n, err := p.in.confirmShares(ctx, f, shares)
			confirmed += n
			r.metrics.confirmed.Add(float64(n))
			if errors.Is(err, errChanged) {
				return confirmed, nil
			}
			if refused.Keep(err) != nil {
				return confirmed, fmt.Errorf("confirm the usage of %s on meter %s at %s: %w", f.Customer, f.Meter, f.Hour.Format(time.RFC3339), p.in.Wrap(err))
			}
		}
	}
	return confirmed, refused.Or(f.bucket.sites.each(func(d *site) error {
		_, err := d.DB.Exec(ctx, resolveSQL, r.args(f.Key)...)
		return machine.Wrap("resolve drift", err)
	}))
}

// confirmShares confirms items, and adds them to the database's part of the bucket.
func (r *site) confirmShares(ctx context.Context, f *Comparison, shares []share) (confirmed int, err error) {
	known := f.bucket.parts[r.Label]
	var changed error
	confirm := func(tx machine.DB, shares []share) (int, error) {
		claims := make([]machine.Ref, len(shares))
		for i, s := range shares {
			claims[i] = s.Ref
		}
		ids, err := machine.NewStore(tx, machine.DefaultPolicy()).ConfirmEach(ctx, claims)
		if err != nil || len(claims) == 0 {
			return 0, cmp.Or(changed, err) // a change ends Apart, since it is no row's fault
		}
		// Another round has confirmed some of the items, or a report has rejected one.
		if len(ids) != len(claims) {
			changed = errChanged
			return 0, changed
		}
		next := tally(known, shares)
		lastAt, lastValue := latest(next, f.Found)
		tag, err := tx.Exec(ctx, addToBucketSQL, r.args(f.Key, next.Events-known.Events,
			next.Sum.Sub(known.Sum), lastAt, lastValue, known.Events, known.Sum)...)
		if err != nil {
			return 0, fmt.Errorf("add to the bucket: %w", err)
		}
		if tag.RowsAffected() != 1 {
			changed = errChanged
			return 0, changed
		}
		known = next
		return len(ids), nil
	}
	parts, err := machine.Apart(ctx, r.DB, shares, func(s share) int64 { return s.ID }, confirm)
	for _, n := range parts {
		confirmed += n
	}
	f.bucket.parts[r.Label] = known
	return confirmed, err
}

// A bucket that differs is compared again after a delay that doubles, up to a day.
const recordDriftSQL = `
INSERT INTO weir.drifts AS d (exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, next_check_at)
VALUES ($1, $2, $3, $4, $5, $6, $7::numeric, $8::numeric, $9, $10, $11, clock_timestamp() + $12 * interval '1 second')
    ON CONFLICT (exporter, mode, meter, customer, hour) DO UPDATE
   SET formula = excluded.formula,
       expected = excluded.expected,
       found = excluded.found,
       side = excluded.side,
       why = excluded.why,
       candidates = excluded.candidates,
       checks = CASE WHEN d.resolved_at IS NULL THEN d.checks + 1 ELSE 1 END,
       next_check_at = clock_timestamp() + least($12 * 2 ^ CASE WHEN d.resolved_at IS NULL THEN least(d.checks, 20) ELSE 0 END, greatest(86400, $12)) * interval '1 second',
       found_at = CASE WHEN d.resolved_at IS NULL THEN d.found_at ELSE clock_timestamp() END,
       checked_at = clock_timestamp(),
       acknowledged_by = CASE WHEN d.resolved_at IS NULL THEN d.acknowledged_by END,
       acknowledge_reason = CASE WHEN d.resolved_at IS NULL THEN d.acknowledge_reason END,
       resolved_at = NULL`

// reportDrift records a drift. If the database refuses its row, weir doctor names the bucket's first item instead.
func (r *site) reportDrift(ctx context.Context, f *Comparison) error {
	ids := f.bucket.ids(r.Label)
	if len(ids) == 0 {
		return r.recordDrift(ctx, r.DB, f)
	}
	_, err := machine.Apart(ctx, r.DB, ids[:1], func(id int64) int64 { return id },
		func(db machine.DB, first []int64) (none struct{}, err error) {
			if len(first) > 0 {
				err = machine.Wrap(describe(f.Key), r.recordDrift(ctx, db, f))
			}
			return none, err
		})
	return err
}

// recordDrift records the totals, and the candidates of this database: an id means another item in each.
func (r *site) recordDrift(ctx context.Context, db machine.DB, f *Comparison) error {
	candidates, why := []Candidate{}, f.Why
	for _, c := range f.Candidates {
		if c.Database == r.Label {
			candidates = append(candidates, c)
		} else if why == "" {
			why = fmt.Sprintf("item %d of database %s is %s", c.ID, c.Database, c.Why)
		}
	}
	text, err := json.Marshal(candidates)
	if err != nil {
		return fmt.Errorf("record drift: %w", err)
	}
	_, err = db.Exec(ctx, recordDriftSQL, r.args(f.Key, string(f.Formula),
		f.Expected, f.Found, f.Side(), why, string(text), r.config.Interval.Seconds())...)
	return machine.Wrap("record drift", err)
}
