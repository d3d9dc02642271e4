package action

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

// DB is a pgx connection or pool.
type DB interface {
	Begin(context.Context) (pgx.Tx, error)
}

// Step does a part of an action, or all of it, and notes in a what it has done.
type Step func(tx pgx.Tx, a *Act) error

// Record runs a step and records it, in one transaction, unless the action is finished. It returns the record.
func Record(ctx context.Context, db DB, act Act, by machine.Operator, do Step) (a *Act, err error) {
	if err := by.Validate(); err != nil {
		return nil, InputError{err}
	}
	act.Actor = by.Actor
	act.Reason = by.Reason
	act.LookedBy = cmp.Or(act.LookedBy, by.Actor)
	err = pgx.BeginFunc(ctx, db, func(tx pgx.Tx) (err error) {
		if a, err = EnterAct(ctx, tx, act); err != nil || a.FinishedAt != nil {
			return err
		}
		if err := do(tx, a); err != nil {
			return err
		}
		return a.Save(ctx, tx)
	})
	return a, err
}

// Rehearse makes a change in a transaction that keeps nothing.
func Rehearse(ctx context.Context, db DB, change func(pgx.Tx) error) error {
	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // it is never committed
	return change(tx)
}

// Selection puts a filter into words, such as "tenant acme, meter tokens". It takes pairs of a name and a value, and
// leaves out those without a value.
func Selection(pairs ...string) string {
	var words []string
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			words = append(words, strings.Join(pair, " "))
		}
	}
	return strings.Join(words, ", ")
}
