package reconcile

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/core/allowance"
	"github.com/weir-relay/weir/internal/core/turn"
	"github.com/weir-relay/weir/machine"
)

// Lender lends a lane's allowance of requests to other readers of the same account. Its method Left returns how many
// they may make, and Spend deducts those that they have made.
type Lender = allowance.Lender

// Lender returns the lender of the reconciler's allowance. The reconciler needn't run.
func (r *Reconciler) Lender() Lender { return r.allowance().Lender() }

func (r *Reconciler) allowance() allowance.Allowance {
	c := &r.config
	return allowance.Allowance{DB: r.keeper(), Lane: c.Exporter, PerHour: c.RequestsPerHour, Total: c.Allowance}
}

// spend deducts the requests of a round from the allowance, and from the rounds' pace.
func (r *Reconciler) spend(ctx context.Context, requests int) error {
	return r.deduct(ctx, requests, requests)
}

func (r *Reconciler) deduct(ctx context.Context, requests, paced int) error {
	return r.allowance().Spend(ctx, requests, paced)
}

// beginBurst takes the lane's turn to ask about old items, and returns how many requests it may make.
func (r *Reconciler) beginBurst(ctx context.Context, lasts time.Duration) (left int, mine bool, err error) {
	task := turn.Task{DB: r.keeper(), Column: turn.OldItems, Key: r.config.Exporter, Lease: lasts, Longest: time.Minute}
	if r.burst, err = task.Take(ctx, nil); err != nil || !r.burst.Mine {
		return 0, false, machine.Wrap("read the allowance", err)
	}
	if left, err = r.allowance().Burst(ctx); err != nil {
		return 0, false, errors.Join(err, r.endBurst(ctx))
	}
	return left, true, nil
}

func (r *Reconciler) endBurst(ctx context.Context) error {
	return machine.Wrap("end the turn", r.burst.End(ctx, 0, ""))
}

// rounds returns the lane's rounds in a database. Nobody ends their turns: each lasts until the next is due.
func (r *Reconciler) rounds(db DB) turn.Task {
	return turn.Task{DB: db, Column: turn.Sums, Key: r.config.Exporter, Lease: r.config.Interval}
}

// enrol makes sure that the lane has its row in a database. A new one leaves the first round due.
func (r *Reconciler) enrol(ctx context.Context, db DB) error { return r.rounds(db).Enrol(ctx) }
