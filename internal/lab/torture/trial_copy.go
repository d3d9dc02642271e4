package torture

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/judge"
	"github.com/weir-relay/weir/machine"
)

// unseenOriginal is the trial of a copy that nothing tells from its original: it has old pending items, some of which the
// original has billed, and the provider has forgotten their identifiers.
func (w *world) unseenOriginal(ctx context.Context) error {
	billed, unbilled, mixed := w.aimAt("cus_billed", 4, 12), w.aimAt("cus_unbilled", 4, 12), w.aimAt("cus_mixed", 1, 3)
	for _, it := range append(slices.Clone(billed), mixed[0]) {
		if err := w.provider.billedLongAgo(it); err != nil {
			return err
		}
	}
	if err := w.commitOld(ctx, slices.Concat(billed, unbilled, mixed)); err != nil {
		return err
	}
	if err := w.delivers(ctx, w.aimAt("cus_fresh", 2, 2)); err != nil {
		return err
	}
	if err := w.become(ctx, unbilled, machine.Accepted); err != nil {
		return err
	}
	if n := w.provider.Totals().BilledAgain; n > 0 {
		return fmt.Errorf("%d items of the original were billed again", n)
	}
	if err := w.become(ctx, slices.Concat(billed, mixed), machine.Uncertain); err != nil {
		return err
	}
	if err := w.doctorFails(ctx, "may be a copy"); err != nil {
		return err
	}
	var shown struct{ Token string }
	if err := w.weir(ctx, &shown, "recover", "--lane", "stripe", "--error", machine.CodeAlreadyCounted); err != nil {
		return err
	}
	var done any
	if err := w.weir(ctx, &done, "recover", "--yes", shown.Token, "--actor", person, "--reason", "torture"); err != nil {
		return err
	}
	return w.are(ctx, billed, machine.Accepted)
}

// commitOld commits items as if they had been inserted two horizons ago.
func (w *world) commitOld(ctx context.Context, items []Item) error {
	err := pgx.BeginFunc(ctx, w.db(), func(tx pgx.Tx) error {
		if err := new(Transaction).enqueue(ctx, tx, items); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, `SET LOCAL session_replication_role = replica`); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, `UPDATE weir.outbox SET inserted_at = $2 WHERE subject_ref = ANY ($1)`, refs(items), time.Now().Add(-2*w.plan.Horizon))
		return err
	})
	if err == nil {
		w.record(&Transaction{Items: items}, time.Now(), judge.Committed)
	}
	return err
}

// billedLongAgo bills an item as another database's relay did, so long ago that its identifier is forgotten.
func (s *provider) billedLongAgo(it Item) error {
	defer s.pause()() // no relay's request may see the earlier time
	s.Advance(-2 * s.plan.Horizon)
	defer s.Advance(2 * s.plan.Horizon)
	return s.asOperator().Report(it.identifier(), it.Meter, it.Customer, it.Value, it.At)
}
