package reconcile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// correct has the difference of a bucket billed if items from a lost history explain it. It returns whether the bucket
// agrees now.
//
// The provider's sums follow the events, and what is still on its way must not be billed again. So two comparisons must
// find the same, and no other items of the hour may make up the difference.
func (r *Reconciler) correct(ctx context.Context, f *Comparison) (agrees bool, err error) {
	if r.config.Correct == nil || f.Formula == Count || len(f.Doubts) > 0 || f.bucket.shared || f.unsearched {
		return false, nil
	}
	if f.Formula == Last && len(f.bucket.sites) > 1 {
		return false, nil
	}
	lost, others, err := r.fromLost(ctx, f.bucket)
	if err != nil || len(lost) == 0 {
		return false, err
	}
	in := f.bucket.sites.get(lost[0].Database)
	if alike, err := billedAlike(ctx, in, lost); err != nil || !alike {
		return false, err
	}
	if f.Formula == Sum && !decide(others, Sum, nil, f.Expected, f.Found) {
		return false, nil
	}
	if f.Formula == Last && f.Found.IsZero() && len(others) == f.Items { // nothing shows that the provider has any of them
		return false, nil
	}
	var stable bool
	err = f.bucket.sites.each(func(d *site) error {
		if stable {
			return nil
		}
		return d.DB.QueryRow(ctx, stableSQL, r.args(f.Key, f.Expected, f.Found)...).Scan(&stable)
	})
	if err != nil || !stable {
		return false, machine.Wrap("read drift", err)
	}
	surplus := f.Found.Sub(f.Expected)
	ids := idsIn(in, lost)
	corrected := false
	err = pgx.BeginFunc(ctx, in.DB, func(tx pgx.Tx) error {
		if corrected, err = r.config.Correct(ctx, tx, ids, surplus); err != nil || !corrected || f.Formula == Last {
			return err // the next value replaces the last one
		}
		const reason = "the provider had item %d from a history of the database that is lost, and the difference is billed"
		_, err := in.explained(ctx, tx, f, machine.Operator{Actor: "weir", Reason: fmt.Sprintf(reason, ids[0])}, &ids[0])
		return err
	})
	if errors.Is(err, errChanged) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("correct the usage of %s on meter %s: %w", f.Customer, f.Meter, in.Wrap(err))
	}
	if !corrected {
		return false, nil
	}
	r.config.Logger.Warn("reconcile: the provider had other values from before a failover; the difference is billed now",
		"customer", f.Customer, "meter", f.Meter, "hour", f.Hour, "difference", surplus.Neg().String(), "items", len(lost))
	part := f.bucket.parts[in.Label]
	part.Sum = part.Sum.Add(surplus)
	f.bucket.parts[in.Label] = part
	// The difference is billed. The other databases only move on to identifiers that their lost histories can't have used.
	err = f.bucket.sites.each(func(d *site) error {
		if d == in || idsIn(d, lost) == nil {
			return nil
		}
		return pgx.BeginFunc(ctx, d.DB, func(tx pgx.Tx) error {
			_, err := r.config.Correct(ctx, tx, idsIn(d, lost), decimal.Zero)
			return err
		})
	})
	return f.Formula == Sum, err
}

// Surpluses returns, by item, how much more the provider keeps from a lost history than the item says, for usage from since
// on. Later items make up for these amounts, so whoever adds up items must add them too.
func Surpluses(ctx context.Context, db machine.DB, lane, mode string, since time.Time) (map[int64]decimal.Decimal, error) {
	return ledger.Surpluses(ctx, db, lane, mode, since)
}

// Refund is usage that weir has taken back, since the provider had it from a lost history and the database hasn't.
type Refund struct {
	Lane, Meter, Customer string
	Hour                  time.Time
	Amount                string
}

const refundsSQL = `
SELECT exporter, meter, customer, hour, trim_scale(value)::text, count(*) OVER ()
  FROM weir.acknowledgements
 WHERE at > now() - $1 * interval '1 second'
   AND value > 0
   AND ` + ledger.CorrectedItemSQL + ` IS NOT NULL
 ORDER BY value DESC, id
 LIMIT $2`

// Refunds returns the largest of the recent refunds, and how many there are.
func Refunds(ctx context.Context, db machine.DB, within time.Duration, limit int) (largest []Refund, total int, err error) {
	rows := fetch.Rows(ctx, db, "read refunds", refundsSQL, within.Seconds(), limit)
	var r Refund
	err = rows.Each([]any{&r.Lane, &r.Meter, &r.Customer, &r.Hour, &r.Amount, &total}, func() error {
		largest = append(largest, r)
		return nil
	})
	return largest, total, err
}

// idsIn returns the ids of the entries of one database.
func idsIn(d *site, entries []*ledger.Entry) (ids []int64) {
	for _, e := range entries {
		if e.Database == d.Label {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// billedAlike reports whether it makes no difference which database bills the difference: the items are of one database, or
// differ in nothing but value and time, within one billing period.
func billedAlike(ctx context.Context, first *site, lost []*ledger.Entry) (bool, error) {
	if len(idsIn(first, lost)) == len(lost) {
		return true, nil
	}
	var tenants, kinds []string
	var times []time.Time
	for _, l := range lost {
		var fields map[string]any
		if err := json.Unmarshal(l.Payload, &fields); err != nil {
			return false, fmt.Errorf("read item %d: %w", l.ID, err)
		}
		delete(fields, "value")
		delete(fields, "timestamp")
		kinds = append(kinds, fmt.Sprintln(l.TenantKey, l.SubjectKind, l.Account, fields))
		tenants, times = append(tenants, l.TenantKey), append(times, l.At)
	}
	if first.PeriodEnds == nil || len(slices.Compact(kinds)) > 1 {
		return false, nil
	}
	ends, err := first.PeriodEnds(ctx, tenants, times)
	return len(slices.CompactFunc(ends, time.Time.Equal)) == 1, machine.Wrap("read billing periods", first.Wrap(err))
}

// stableSQL reports whether the previous comparison of a bucket found the same sums, and is long enough ago.
const stableSQL = `
SELECT EXISTS (
       SELECT FROM weir.drifts
        WHERE ` + keySQL + `
          AND resolved_at IS NULL
          AND next_check_at <= clock_timestamp()
          AND expected = $6::numeric
          AND found = $7::numeric)`

// fromLost returns the items in doubt whose difference can be billed, and the items that the provider may have dropped, as
// what the sum would lack without them. An item in doubt is among those too, unless the provider has said that it had it:
// otherwise weir would send a dropped item again and again. It returns none if an item has a twin: then a person decides.
func (r *Reconciler) fromLost(ctx context.Context, b *bucket) (lost []*ledger.Entry, others []UncertainItem, err error) {
	for _, p := range b.portions() {
		known := map[int64]bool{}
		err := p.in.part().Each(ctx, ledger.InDoubt.Among(p.ids), func(e *ledger.Entry) {
			known[e.ID] = e.Duplicate
			if e.Duplicate || r.config.Local == "" || e.SubjectKind == r.config.Local {
				lost = append(lost, e)
			}
		})
		if err != nil {
			return nil, nil, p.in.Wrap(err)
		}
		for _, s := range p.shares {
			if s.repeats {
				return nil, nil, nil
			}
			if !s.back && !known[s.ID] {
				others = append(others, UncertainItem{ID: s.ID, Value: s.Value.Neg()})
			}
		}
	}
	// The first one gets the correction, in any order of the databases. The provider surely had a duplicate.
	slices.SortStableFunc(lost, func(a, b *ledger.Entry) int {
		if a.Database != b.Database || a.Duplicate == b.Duplicate {
			return strings.Compare(a.Database, b.Database)
		} else if a.Duplicate {
			return -1
		}
		return 1
	})
	return lost, others, nil
}
