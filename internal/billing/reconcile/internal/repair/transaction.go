package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/machine"
)

// An hour may have thousands of items, and its sum doesn't tell which of them the provider lacks. So a repair works by
// amount: a window sends the difference, and the hour's items are confirmed in the same transaction. Nothing can reject,
// replace or resend a confirmed item, and invoices are compared with the items plus ledger.Surpluses. So the amount is
// billed once. Relays repair after lost commits (automatic.go), and a person repairs shortfalls (shortfall.go).

// errNoWindow rolls a repair back: Config.Correct can't change one of its windows.
var errNoWindow = errors.New("no window can send the difference")

// repair has the windows send what makes up for their surpluses, and confirms the hour's items. by gives the reason for a
// window's first item.
//
// ORDER: the database of the first window commits last. After a crash before that, the hour still differs.
//
// Errors: compare.ErrChanged, errNoWindow.
func (r *Repairer) repair(ctx context.Context, f *compare.Comparison, windows []*window,
	by func(item int64) machine.Operator) error {
	last := f.Bucket.Shards.Get(windows[0].first().Database)
	others := slices.DeleteFunc(slices.Clone(f.Bucket.Shards), func(d *lane.Shard) bool { return d == last })
	return inTransactions(ctx, append(lane.Shards{last}, others...), func(d *lane.Shard, tx pgx.Tx) error {
		if err := correctWindows(ctx, d, tx, windows); err != nil {
			return err
		}
		if err := recordSurpluses(ctx, d, tx, f, windows, by); err != nil {
			return err
		}
		return confirmRepaired(ctx, d, tx, f)
	})
}

// inTransactions calls do in a transaction of each database. If all succeed, it commits them, the last one first.
func inTransactions(ctx context.Context, all lane.Shards, do func(*lane.Shard, pgx.Tx) error) error {
	if len(all) == 0 {
		return nil
	}
	return pgx.BeginFunc(ctx, all[0].DB, func(tx pgx.Tx) error {
		if err := do(all[0], tx); err != nil {
			return all[0].Wrap(err)
		}
		return inTransactions(ctx, all[1:], do)
	})
}

// correctWindows changes the database's windows. Those without a surplus only move on to identifiers that no lost history
// can have used.
func correctWindows(ctx context.Context, d *lane.Shard, tx pgx.Tx, windows []*window) error {
	for _, w := range windows {
		if w.first().Database != d.Label {
			continue
		}
		corrected, err := d.Config.Correct(ctx, tx, []int64{w.first().ID}, w.surplus)
		if err != nil {
			return err
		}
		if !corrected {
			return errNoWindow
		}
	}
	return nil
}

// recordSurpluses adds the surpluses of the database's windows to its part of the bucket.
func recordSurpluses(ctx context.Context, d *lane.Shard, tx pgx.Tx, f *compare.Comparison, windows []*window,
	by func(int64) machine.Operator) error {
	for _, w := range windows {
		item := w.first()
		if item.Database != d.Label || w.surplus.IsZero() {
			continue
		}
		if _, err := compare.Acknowledge(ctx, d, tx, f, w.surplus, by(item.ID), &item.ID); err != nil {
			return err
		}
		part := f.Bucket.Parts[d.Label]
		part.Sum = part.Sum.Add(w.surplus)
		f.Bucket.Parts[d.Label] = part
	}
	return nil
}

// confirmRepaired confirms all of the database's items of an hour, or returns compare.ErrChanged.
func confirmRepaired(ctx context.Context, d *lane.Shard, tx pgx.Tx, f *compare.Comparison) error {
	for _, p := range f.Bucket.Portions() {
		if p.In != d {
			continue
		}
		claims := make([]machine.Ref, len(p.Shares))
		for i, s := range p.Shares {
			claims[i] = s.Ref
		}
		confirmed, err := machine.NewStore(tx, machine.DefaultPolicy()).ConfirmEach(ctx, claims)
		if err != nil {
			return err
		}
		if len(confirmed) < len(claims) {
			return compare.ErrChanged
		}
		if err := compare.AddShares(ctx, d, tx, p.Shares); err != nil {
			return err
		}
	}
	_, err := tx.Exec(ctx, compare.ResolveSQL, d.Args(f.Key)...)
	return fetch.Wrap("resolve drift", err)
}
