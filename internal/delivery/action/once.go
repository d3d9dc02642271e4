package action

import (
	"context"
	"fmt"
	"sort"

	"github.com/jackc/pgx/v5"
)

// What a preview has shown can come back: a lane is resumed, or the same amount is held again. So that the old
// confirmation doesn't fit then, the record keeps each token, and a preview takes the first of its series that the
// record lacks. The tokens that were used are always the beginning of a series.

// tokenAt returns the nth token of the series for what Show was given.
func (a *Action) tokenAt(n int) string {
	if n == 0 {
		return a.prefix + digest(a.shown)
	}
	return a.prefix + digest(fmt.Sprint(a.shown, " ", n))
}

// Renew replaces the token by one that none of the databases has recorded. Commit and Try call it. An action that
// commits in several databases calls it itself, between Show and Stale.
func (a *Action) Renew(ctx context.Context, databases ...DB) error {
	return a.RenewUnless(ctx, false, databases...)
}

// RenewUnless is Renew for an action in several steps, which a person repeats if it fails. If it has begun, and what it
// has done still holds, it keeps the token that began it. So a used token can finish its action, but not begin another.
func (a *Action) RenewUnless(ctx context.Context, begun bool, databases ...DB) (err error) {
	if a.Token == "" || a.renewed || a.compared {
		return nil
	}
	used := func(n int) (found bool) {
		for _, db := range databases {
			if err == nil && !found {
				found, err = recorded(ctx, db, a.tokenAt(n))
			}
		}
		return found
	}
	unused := 0
	for used(unused) {
		unused = 2*unused + 1
	}
	unused = sort.Search(unused, func(n int) bool { return !used(n) })
	if begun && unused > 0 {
		a.Token = a.tokenAt(unused - 1)
		a.compared = true
		return err
	}
	a.Token = a.tokenAt(unused)
	a.renewed = true
	return err
}

func recorded(ctx context.Context, db DB, token string) (found bool, _ error) {
	err := Rehearse(ctx, db, func(tx pgx.Tx) error {
		acts, err := Acts(ctx, tx, ActFilter{Token: token})
		found = len(acts) > 0
		return err
	})
	return found, err
}

// RecordOnce is Record for a step that does the whole action. Of two who confirm one renewed token at once, the second
// gets an error.
func (a *Action) RecordOnce(ctx context.Context, db DB, act Act, do Step) error {
	if a.renewed {
		act.Token = a.Token
	}
	first := false
	_, err := Record(ctx, db, act, a.By, func(tx pgx.Tx, entry *Act) error {
		first = true
		return do(tx, entry)
	})
	if err == nil && !first {
		return Changed(a.Token)
	}
	return err
}
