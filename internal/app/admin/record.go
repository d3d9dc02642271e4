package admin

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

// step does a part of an act, or all of it, and notes in a what it has done.
type step func(tx pgx.Tx, a *machine.Act) error

// record runs a step and records it, in one transaction, unless the act is finished. It returns the act as it stands then.
func (db *Database) record(ctx context.Context, act machine.Act, by machine.Operator, do step) (a *machine.Act, err error) {
	if err := by.Validate(); err != nil {
		return nil, InputError{err}
	}
	act.Actor, act.Reason, act.LookedBy = by.Actor, by.Reason, cmp.Or(act.LookedBy, by.Actor)
	err = pgx.BeginFunc(ctx, db, func(tx pgx.Tx) (err error) {
		if a, err = machine.EnterAct(ctx, tx, act); err != nil || a.FinishedAt != nil {
			return err
		}
		if err := do(tx, a); err != nil {
			return err
		}
		return a.Save(ctx, tx)
	})
	return a, err
}
