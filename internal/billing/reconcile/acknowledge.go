package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// These are a person's decisions about a drift, once its cause is known.

// Acknowledge accepts the provider's surplus in a bucket as explained: somebody else's usage, or usage that was counted
// twice and has been corrected. It adds the surplus to the bucket, so that the next comparison can agree. It returns
// the number of the acknowledgement, for Undo.
func (r *Reconciler) Acknowledge(ctx context.Context, f *Comparison, by machine.Operator) (id int64, err error) {
	if err := by.Validate(); err != nil {
		return 0, fmt.Errorf("acknowledge: %w", err)
	}
	if err := f.Acknowledgeable(); err != nil {
		return 0, err
	}
	err = pgx.BeginFunc(ctx, r.lane.Config.DB, func(tx pgx.Tx) error {
		id, err = compare.Acknowledge(ctx, r.lane.Own(), tx, f, f.Found.Sub(f.Expected), by, nil)
		return err
	})
	return id, fetch.Wrap("acknowledge", err)
}

// Only what the acknowledgement added is subtracted: what was confirmed since stays.
const undoSQL = `
WITH undone AS (
    UPDATE weir.acknowledgements
       SET undone_at = clock_timestamp(),
           undone_by = $2,
           undo_reason = $3
     WHERE id = $1
       AND undone_at IS NULL
    RETURNING *
), lowered AS (
    UPDATE weir.buckets b
       SET events = b.events - u.events,
           value = b.value - u.value,
           last_at = CASE WHEN b.last_at = u.last_at AND b.last_value = u.last_value THEN u.was_at ELSE b.last_at END,
           last_value = CASE WHEN b.last_at = u.last_at AND b.last_value = u.last_value THEN u.was_value ELSE b.last_value END,
           updated_at = clock_timestamp()
      FROM undone u
     WHERE (b.exporter, b.mode, b.meter, b.customer, b.hour) = (u.exporter, u.mode, u.meter, u.customer, u.hour)
), reopened AS (
    UPDATE weir.drifts d
       SET resolved_at = NULL,
           next_check_at = clock_timestamp(),
           acknowledged_by = NULL,
           acknowledge_reason = NULL
      FROM undone u
     WHERE (d.exporter, d.mode, d.meter, d.customer, d.hour) = (u.exporter, u.mode, u.meter, u.customer, u.hour)
)
SELECT id FROM undone`

// Undo takes an acknowledgement back: the hour differs again, and is compared again.
func Undo(ctx context.Context, db DB, id int64, by machine.Operator) error {
	if err := by.Validate(); err != nil {
		return fmt.Errorf("undo: %w", err)
	}
	if _, err := Acknowledged(ctx, db, id); err != nil {
		return fmt.Errorf("undo: %w", err)
	}
	return fetch.Wrap("undo", lane.Fenced(ctx, db, notInForce(id), undoSQL, id, by.Actor, by.Reason))
}

func notInForce(id int64) error {
	return fmt.Errorf("no acknowledgement %d is in force: weir reconcile list --resolved lists them", id)
}

// Acknowledgement is a surplus that a person has accepted as explained.
type Acknowledgement struct {
	Key
	Exporter string `json:"exporter"`
	Actor    string `json:"actor"`
	Reason   string `json:"reason"`
}

// Acknowledged returns an acknowledgement that is in force, and can be undone.
func Acknowledged(ctx context.Context, db DB, id int64) (k Acknowledgement, err error) {
	var repaired bool
	err = db.QueryRow(ctx, `
SELECT exporter, mode, meter, customer, hour, actor, reason, `+ledger.CorrectedItemSQL+` IS NOT NULL
  FROM weir.acknowledgements
 WHERE id = $1
   AND undone_at IS NULL`, id).Scan(&k.Exporter, &k.Mode, &k.Meter, &k.Customer, &k.Hour, &k.Actor, &k.Reason, &repaired)
	if errors.Is(err, pgx.ErrNoRows) {
		return k, notInForce(id)
	}
	if repaired { // without its record, the amount would look unbilled
		return k, fmt.Errorf("acknowledgement %d can't be undone, since weir has sent the hour's difference: "+
			"to change the bill, record usage with the opposite amount", id)
	}
	k.Hour = k.Hour.UTC()
	return k, fetch.Wrap("read acknowledgement", err)
}

// missingItems are accepted items that together make up exactly what the provider lacks.
type missingItems struct {
	refusals []machine.Refusal
	to       machine.Destination
	cause    machine.Cause
	rest     decimal.Decimal // what items of other databases must make up
}

// Rest returns what the provider would still lack without the items. It is zero unless items of other databases may be missing too.
func (r *Reconciler) Rest(ctx context.Context, f *Comparison, ids []int64) (decimal.Decimal, error) {
	m, err := r.missing(ctx, f, ids)
	return m.rest, err
}

func (r *Reconciler) missing(ctx context.Context, f *Comparison, ids []int64) (m missingItems, err error) {
	if !f.Lacks() && !mayLackCredits(f) || f.Formula == ledger.Last {
		return m, fmt.Errorf("missing: this hour has the status %s, and its meter the formula %s. "+
			"Items can be declared missing only if the sums differ, or if weir has counted more events than the provider, "+
			"and never with the formula last",
			f.Status, f.Formula)
	}
	// Without the credits, the sum would prove that these items never arrived, and weir would send them again.
	if n := len(f.Doubts); n > 0 && mayLackCredits(f) {
		return m, fmt.Errorf("missing: the provider has more than weir sent. That may be due to %d uncertain items of this hour, "+
			"rather than to a missing credit: resolve them first with weir recover, and compare the hour again", n)
	}
	total := decimal.Zero
	m.to = machine.Destination{Exporter: r.lane.Config.Exporter, Mode: f.Mode}
	m.cause = machine.Cause{Code: "missing_at_provider", Detail: fmt.Sprintf("the provider has %s where weir sent %s", f.Found, f.Expected)}
	if f.Refused {
		m.cause.Detail = fmt.Sprintf("the provider gives no sum where weir sent %s", f.Expected)
	}
	own := f.Bucket.IDs(r.lane.Config.Label)
	var foreign error
	err = r.lane.Own().Part().Each(ctx, ledger.ByID(ids), func(e *ledger.Entry) {
		if foreign == nil && (e.Kind != ledger.Used || !slices.Contains(own, e.ID)) {
			foreign = fmt.Errorf("item %d is %s: it is not an accepted item of this hour", e.ID, e.State)
		}
		total = total.Add(proof.Weight(e.Value, f.Formula))
		m.to.Account = cmp.Or(e.Account, m.to.Account)
		m.refusals = append(m.refusals, machine.Refusal{Identity: e.Identity, Cause: m.cause})
	})
	if err := cmp.Or(err, foreign); err != nil {
		return m, fmt.Errorf("missing: %w", err)
	}
	if len(m.refusals) != len(ids) {
		return m, fmt.Errorf("missing: found only %d of the %d items: check their ids, and name each once", len(m.refusals), len(ids))
	}
	if !proof.Same(f.Expected.Sub(total), f.Found) {
		m.rest = f.Expected.Sub(f.Found).Sub(total)
	}
	if !restIsElsewhere(f, m.rest, r.lane.Config.Label) {
		return m, fmt.Errorf("missing: these items add up to %s, but the provider lacks %s: name items that add up to exactly "+
			"that amount",
			total, f.Expected.Sub(f.Found))
	}
	return m, nil
}

// mayLackCredits reports whether the provider has more, as it does if it has dropped items with negative values.
func mayLackCredits(f *Comparison) bool {
	return f.Status == Differs && f.Formula == ledger.Sum && f.Side() == "provider"
}

// evenSQL notes what weir expects without the rejected items. The next round compares the hour, and resolves it.
const evenSQL = `
UPDATE weir.drifts
   SET expected = $6::numeric,
       found = $7::numeric,
       side = CASE WHEN $7::numeric > $6::numeric THEN 'provider' ELSE 'weir' END,
       next_check_at = clock_timestamp()
 WHERE ` + lane.KeySQL + `
   AND resolved_at IS NULL`

// RejectMissing rejects accepted items that the provider has dropped. Together they must make up exactly what it lacks,
// or leave a rest that accepted items of other databases can make up.
// Whatever should still be billed has to be enqueued again.
func (r *Reconciler) RejectMissing(ctx context.Context, f *Comparison, ids []int64, by machine.Operator) error {
	if err := by.Validate(); err != nil {
		return fmt.Errorf("missing: %w", err)
	}
	m, err := r.missing(ctx, f, ids)
	if err != nil {
		return err
	}
	err = pgx.BeginFunc(ctx, r.lane.Config.DB, func(tx pgx.Tx) error {
		rejected, err := machine.NewStore(tx, machine.DefaultPolicy()).Report(ctx, m.to, m.refusals)
		if err != nil {
			return err
		}
		if len(rejected) != len(ids) {
			return compare.ErrChanged
		}
		_, err = tx.Exec(ctx, `
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $2, 'reconcile', id, 'accepted', 'rejected', $3 FROM unnest($1::bigint[]) AS i (id)`, rejected, by.Actor, by.Reason+"; evidence: "+m.cause.Detail)
		if err == nil {
			_, err = tx.Exec(ctx, evenSQL, r.lane.Args(f.Key, f.Found.Add(m.rest), f.Found)...)
		}
		return err
	})
	if errors.Is(err, compare.ErrChanged) {
		return fmt.Errorf("missing: %w: compare it again", err)
	}
	return fetch.Wrap("missing", err)
}

// restIsElsewhere reports whether accepted items of the other databases can make up a rest of the hour's difference.
func restIsElsewhere(f *Comparison, rest decimal.Decimal, label string) bool {
	sign := f.Expected.Cmp(f.Found)
	most := decimal.Zero
	for _, s := range f.Bucket.Shares {
		if w := proof.Weight(s.Value, f.Formula); s.In.Label != label && !s.Back && !s.Repeats && w.Sign() == sign {
			most = most.Add(w)
		}
	}
	return rest.IsZero() || rest.Sign() == sign && rest.Abs().LessThanOrEqual(most.Abs())
}
