package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// Corrector is offered each hour that differs. It returns whether it has repaired the hour and confirmed its items.
type Corrector func(ctx context.Context, f *Comparison) (confirmed bool, err error)

// Record confirms the buckets that agree, and records the drifts of those that differ. It returns how many items it
// confirmed.
func Record(ctx context.Context, l *lane.Lane, findings []Comparison, correct Corrector) (confirmed int, err error) {
	var refused stuckrows.RowErrors
	var first error // a bucket that can't be written costs only itself
	for i := range findings {
		n, err := recordOne(ctx, l, &findings[i], correct)
		if confirmed += n; refused.Keep(err) != nil && first == nil {
			first = fmt.Errorf("%s: %w", lane.Describe(findings[i].Key), err)
		}
	}
	return confirmed, refused.Or(first)
}

func recordOne(ctx context.Context, l *lane.Lane, f *Comparison, correct Corrector) (confirmed int, err error) {
	agrees := f.Status == proof.Agrees
	if f.Status == proof.Differs {
		if agrees, err = correct(ctx, f); err != nil {
			return 0, err
		}
	}
	switch {
	case agrees:
		return Confirm(ctx, l, f)
	case f.Status == proof.Differs, f.Status == proof.Unclear:
		return 0, f.Bucket.Shards.Each(func(d *lane.Shard) error { return reportDrift(ctx, d, f) })
	}
	return 0, nil
}

// wasCorrected reports whether a corrector has made the hour agree.
func (f *Comparison) wasCorrected() bool { return f.Status == proof.Agrees && f.Why != "" }

// ResolveSQL resolves the drift of a bucket.
const ResolveSQL = `
UPDATE weir.drifts
   SET resolved_at = clock_timestamp(),
       checked_at = clock_timestamp()
 WHERE ` + lane.KeySQL + `
   AND resolved_at IS NULL`

// unlistHiddenSQL leaves the items that no sum can prove to their invoice.
const unlistHiddenSQL = `DELETE FROM weir.awaiting WHERE ` + lane.KeySQL + ` AND items <@ $6::bigint[]`

// Confirm confirms the items of a bucket that agrees, and resolves its drift.
func Confirm(ctx context.Context, r *lane.Lane, f *Comparison) (confirmed int, err error) {
	if f.wasCorrected() { // that has confirmed them
		return f.Items, nil
	}
	var refused stuckrows.RowErrors
	proven := f.Bucket.withoutHidden()
	confirmed, err = ConfirmAll(ctx, proven.Shards, []*Bucket{proven})
	if errors.Is(err, ErrChanged) {
		return confirmed, nil
	}
	if refused.Keep(err) != nil {
		return confirmed, fmt.Errorf("confirm its usage: %w", err)
	}
	return confirmed, refused.Or(f.Bucket.Shards.Each(func(d *lane.Shard) error {
		_, err := d.DB.Exec(ctx, ResolveSQL, r.Args(f.Key)...)
		if err == nil && len(refused) == 0 && len(proven.Shares) < len(f.Bucket.Shares) {
			_, err = d.DB.Exec(ctx, unlistHiddenSQL, r.Args(f.Key, f.Bucket.IDs(d.Label))...)
		}
		return fetch.Wrap("resolve drift", err)
	}))
}

// A bucket that differs is compared again after a delay that doubles, up to a day. found_at is since when it has had these sums.
const RecordDriftSQL = `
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
       found_at = CASE WHEN d.resolved_at IS NULL AND (d.expected, d.found) = (excluded.expected, excluded.found)
                       THEN d.found_at ELSE clock_timestamp() END,
       checked_at = clock_timestamp(),
       acknowledged_by = CASE WHEN d.resolved_at IS NULL THEN d.acknowledged_by END,
       acknowledge_reason = CASE WHEN d.resolved_at IS NULL THEN d.acknowledge_reason END,
       resolved_at = NULL`

// reportDrift records a drift. If the database refuses its row, weir doctor names the bucket's first item instead.
func reportDrift(ctx context.Context, d *lane.Shard, f *Comparison) error {
	ids := f.Bucket.IDs(d.Label)
	if len(ids) == 0 {
		return recordDrift(ctx, d, d.DB, f)
	}
	_, err := stuckrows.Each(ctx, d.DB, ids[:1], func(id int64) int64 { return id },
		func(db machine.DB, first []int64) (none struct{}, err error) {
			if len(first) > 0 {
				err = fetch.Wrap(lane.Describe(f.Key), recordDrift(ctx, d, db, f))
			}
			return none, err
		})
	return err
}

// recordDrift records the totals, and the candidates of this database: an id means another item in each.
func recordDrift(ctx context.Context, d *lane.Shard, db machine.DB, f *Comparison) error {
	candidates, why := []Candidate{}, f.Why
	for _, c := range f.Candidates {
		if c.Database == d.Label {
			candidates = append(candidates, c)
		} else if why == "" {
			why = fmt.Sprintf("item %d of database %s is %s", c.ID, c.Database, c.Why)
		}
	}
	text, err := json.Marshal(candidates)
	if err != nil {
		return fmt.Errorf("record drift: %w", err)
	}
	_, err = db.Exec(ctx, RecordDriftSQL, d.Args(f.Key, string(f.Formula),
		f.Expected, f.Found, f.Side(), why, string(text), d.Config.Interval.Seconds())...)
	return fetch.Wrap("record drift", err)
}

// LogRound logs the drifts of a round, and a summary if it made requests.
func LogRound(l *lane.Lane, findings []Comparison, confirmed, requests int) {
	differ := 0
	for i := range findings {
		f := &findings[i]
		if f.Status != proof.Differs && f.Status != proof.Unclear {
			continue
		}
		differ++
		l.Config.Logger.Warn("reconcile: the provider's sum differs from weir's",
			"customer", f.Customer, "meter", f.Meter, "hour", units.Time(f.Hour), "mode", f.Mode,
			"more", f.Side(), "expected", f.Expected.String(), "found", f.Found.String(), "candidates", len(f.Candidates), "hint", "run weir reconcile",
			"problem", HoursDiffer.Code)
	}
	if requests > 0 {
		l.Config.Logger.Info("reconcile: round done", "requests", requests, "buckets", len(findings), "confirmed", confirmed, "differ", differ)
	}
}
