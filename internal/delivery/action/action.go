// Package action has the one protocol by which a person changes something: preview, confirm, record.
//
//	weir mend                  Show(items) ─▶ token 7F3K-9QXM
//	weir mend --yes --token …  Show(items) ─▶ the same token? ─▶ Do, Commit or Try ─▶ weir.acts
//
// A token is a digest of an action and of what its preview has shown. It is no secret, and gives no rights. Both runs
// look at the database in the same way, so a confirmation does what the preview has shown, or nothing. Only the record
// needs a table. It keeps the token, which therefore counts once: see Renew.
//
// Actions on items may be too large for one transaction. Package admin stores their previews under TokenOfJSON, and
// calls Record for each portion.
package action

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/machine"
)

// Action is one run of a command that changes something: a preview, or its confirmation.
type Action struct {
	Name string // in the token and in the record, such as "usage mode"
	// Database is the label of the only database in which the token is valid. It is "" for an action on several.
	Database string
	Answer
	Outcome

	at     time.Time // of the preview, if that matters
	effect Effect

	prefix, shown string // what the token is made of
	renewed       bool   // no record had the token, so the action's record takes it
	compared      bool   // Stale has judged the token, or it continues an action, so it stays
}

// Effect is what an action has done to usage, for its record.
type Effect struct {
	Count   int64  // of the rows, windows or invoice lines that it has settled
	Outcome string // what has become of them, such as "billed" or "written off"
	Usage   string // how much that is and whose, as in "106 `tokens` for tenant `acme`"
}

// Note says what the change of Commit or Try does. Call it before Commit, or within Try's change. Without it, the record
// counts one thing as done.
func (a *Action) Note(e Effect) { a.effect = e }

// Outcome is what the JSON of a result says about its action.
type Outcome struct {
	Done  bool   `json:"done"`
	Token string `json:"token"`
}

// Changes is the result of an action that shows a list.
type Changes[T any] struct {
	Outcome
	Changes []T `json:"changes"`
}

// InputError is returned if a person's input is invalid. Nothing was done.
type InputError struct{ error }

// Inputf returns an InputError.
func Inputf(format string, args ...any) error { return InputError{fmt.Errorf(format, args...)} }

// Time returns the time of the preview, for an action on whatever is old enough. Its token then begins with that time.
func (a *Action) Time(ctx context.Context, db machine.DB) (_ time.Time, err error) {
	if a.Given == "" {
		a.at, err = server.Now(ctx, db)
		return a.at, err
	}
	text, rest, _ := strings.Cut(a.Given, "-")
	micros, err := strconv.ParseInt(text, 36, 64)
	if err != nil || rest == "" {
		return a.at, Inputf("--token %q: must be a token that the preview has printed", a.Given)
	}
	a.at = time.UnixMicro(micros)
	return a.at, nil
}

// Show makes the token stand for some values. Unexported fields count. The values must contain no pointers, since
// their addresses would count too.
func (a *Action) Show(shown ...any) {
	name := a.Name
	if a.Database != "" {
		name += " in " + a.Database
	}
	a.prefix = ""
	if !a.at.IsZero() {
		a.prefix = strconv.FormatInt(a.at.UnixMicro(), 36) + "-"
		shown = []any{a.at.UnixMicro(), shown}
	}
	a.shown = fmt.Sprintf("%q %+v", name, shown)
	a.Token = a.tokenAt(0)
	a.renewed = false
	a.compared = false
}

// Stale returns an error if this is the confirmation of something else than Show was given.
func (a *Action) Stale() error {
	a.compared = true
	if a.Yes && (a.Given == "" || !strings.EqualFold(a.Given, a.Token)) {
		return Changed(a.Given)
	}
	return nil
}

// Do calls change if the person has confirmed what Show was given. In a preview, it does nothing.
func (a *Action) Do(change func() error) error {
	if err := a.Stale(); err != nil || !a.Yes {
		return err
	}
	err := change()
	a.Done = err == nil
	return err
}

// Commit is Do for a change that is recorded in its transaction. selection says what it concerns, in words.
func (a *Action) Commit(ctx context.Context, db DB, selection string, change func(pgx.Tx) error) error {
	if err := a.Renew(ctx, db); err != nil {
		return err
	}
	return a.Do(func() error { return a.record(ctx, db, selection, change) })
}

// Try is Commit for a change whose effect is known only once it is made, so change itself calls Show. It is rolled
// back in a preview, and if the token doesn't fit.
func (a *Action) Try(ctx context.Context, db DB, selection string, change func(pgx.Tx) error) error {
	show := func(tx pgx.Tx) error {
		if err := change(tx); err != nil {
			return err
		}
		return a.Renew(ctx, tx)
	}
	if !a.Yes {
		return Rehearse(ctx, db, show)
	}
	err := pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		if err := show(tx); err != nil {
			return err
		}
		if err := a.Stale(); err != nil {
			return err
		}
		// The record comes last, since an operator's role can't change its words and numbers once it is inserted.
		return a.record(ctx, tx, selection, func(pgx.Tx) error { return nil })
	})
	a.Done = err == nil
	return err
}

// record makes a change together with its record, which gets what is noted by now.
func (a *Action) record(ctx context.Context, db DB, selection string, change func(pgx.Tx) error) error {
	effect := a.effect
	if effect.Outcome == "" {
		effect = Effect{Count: 1, Outcome: "done"}
	}
	if effect.Usage != "" {
		selection += ": " + strings.ReplaceAll(effect.Usage, "`", "")
	}
	act := Act{Action: a.Name, Selection: selection, Asked: int(effect.Count)}
	return a.RecordOnce(ctx, db, act, func(tx pgx.Tx, entry *Act) error {
		entry.Moved = map[machine.State]int{machine.State(effect.Outcome): entry.Asked}
		return change(tx)
	})
}

// TryList is Try for a change that returns a list of what it has done.
func TryList[T any](
	ctx context.Context, a *Action, db DB, selection string, change func(pgx.Tx) ([]T, error),
) (c Changes[T], err error) {
	err = a.Try(ctx, db, selection, func(tx pgx.Tx) (err error) {
		c.Changes, err = change(tx)
		a.Show(selection, c.Changes)
		return err
	})
	c.Outcome = a.Outcome
	return c, err
}
