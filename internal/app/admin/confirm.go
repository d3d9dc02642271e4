package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Confirmation is a person's yes to a preview, which may be somebody else's.
type Confirmation struct {
	Token        string
	By           machine.Operator
	MayBillTwice bool              // the separate yes that a preview with Risky items needs
	Progress     func(*action.Act) // is called after each transaction; may be nil
}

// Applied is what a confirmation has done.
type Applied struct {
	*action.Act
	Repeated bool `json:"repeated"` // it was finished before, and this is the result of then

	Standing []control.TenantHold `json:"standing_holds,omitempty"` // that have begun or ended
	Besides  int                  `json:"besides,omitempty"`        // their items that came after the preview, and were moved too
	// Producers were still open when the holds had ended. Their items may stay held.
	Producers int `json:"open_producers,omitempty"`
}

// ErrLapsed is returned for a preview that wasn't confirmed within 10 minutes, or finished within an hour.
var ErrLapsed = errors.New("this preview has expired, so nothing more was done: run the preview again")

// CheckReason returns an InputError unless reason is fit for the record.
func CheckReason(reason string) error {
	if _, err := CheckText(reason); err != nil || utf8.RuneCountInString(strings.TrimSpace(reason)) < 3 || utf8.RuneCountInString(reason) > 500 {
		return action.Inputf("give a reason of 3 to 500 characters, for the audit log")
	}
	return nil
}

// Confirm does what a preview has shown, 1,000 items a transaction. Items that have changed since stay as they are; if
// an hour has, nothing is done. After an error, or if ctx ends, what is done stays done, and the same call continues.
//
// Errors: InputError, action.ErrNoPreview, action.ErrAltered, ErrLapsed, *ChangedError.
func (db *Database) Confirm(ctx context.Context, c Confirmation) (*Applied, error) {
	if err := CheckReason(c.By.Reason); err != nil {
		return nil, err
	}
	p, err := Previewed(ctx, db, c.Token)
	switch {
	case err != nil:
		return nil, err
	case p.Act != nil && p.Act.FinishedAt != nil:
		return &Applied{Act: p.Act, Repeated: true, Standing: p.Standing}, nil
	case p.Lapsed:
		return nil, ErrLapsed
	case !p.Changes():
		return nil, action.Inputf("this preview has nothing to do")
	case p.Risky > 0 && !c.MayBillTwice && p.Act == nil:
		return nil, riskRefused(p.Risky, p.Fate())
	}
	if err := db.recheckOrder(ctx, p); err != nil {
		return nil, err
	}
	if err := db.recheckTime(ctx, p); err != nil {
		return nil, err
	}
	var next action.Step
	switch {
	case p.Hour != nil:
		next, err = db.decision(ctx, p, c.By)
	case p.Action == Resend.Name:
		next, err = db.resending(ctx, p, c)
	case p.Action == Retry.Name:
		next = db.retrying(ctx, p, c.By)
	case p.Action == Replay.Name:
		next, err = db.replaying(ctx, p, c.By)
	default:
		next, err = db.portion(ctx, p, c.By)
	}
	if err != nil {
		return nil, err
	}
	act := action.Act{Token: p.Token, Action: p.Action, Selection: p.Selection, LookedBy: p.LookedBy, From: p.from(), Asked: p.Ready}
	applied := &Applied{Standing: p.Standing}
	for {
		done, err := action.Record(ctx, db, act, c.By, func(tx pgx.Tx, a *action.Act) (err error) {
			if p.Ready > 0 {
				err = next(tx, a)
			}
			if err == nil && len(p.Standing) > 0 && a.Whole() { // last, so that no new item overtakes a held one
				applied.Besides, err = db.stand(ctx, tx, p, c.By)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		if c.Progress != nil {
			c.Progress(done)
		}
		if done.FinishedAt != nil {
			if applied.Act = done; p.Action == Release.Name && len(p.Standing) > 0 {
				err = db.releaseLeft(ctx, applied, c.By)
			}
			return applied, err
		}
	}
}

// portion returns the step that moves the next items of a preview.
func (db *Database) portion(ctx context.Context, p *Preview, by machine.Operator) (action.Step, error) {
	act, err := ActionNamed(p.Action, "")
	return func(tx pgx.Tx, a *action.Act) error {
		same, left, err := action.MoveShown(ctx, tx, p.Token, p.digests, func(part machine.DB, items []machine.Recovery) ([]int64, error) {
			return act.move(ctx, machine.NewStore(part, db.Settings.Policy), items, by)
		})
		if err != nil {
			return err
		}
		return note(a, same, left)
	}, err
}

// note adds a portion to the record. A preview that has none left has lapsed.
func note(a *action.Act, moved []machine.Recovery, left []action.LeftItem) error {
	if len(moved)+len(left) == 0 {
		return ErrLapsed
	}
	for _, item := range moved {
		a.Moved[item.To]++
	}
	a.Left += len(left)
	a.LeftItems = append(a.LeftItems, left...)
	return nil
}

// resending returns the step that replaces the next items of a preview. It refuses if the usage of an item was written
// off or may have been corrected since the preview, which the item itself doesn't show.
func (db *Database) resending(ctx context.Context, p *Preview, c Confirmation) (action.Step, error) {
	types, err := db.laneTypes(ctx)
	if err != nil {
		return nil, err
	}
	rest := inspect.Filter{Preview: p.Token, States: Resend.From, OldestFirst: true}
	known, err := db.rejections(ctx, rest, types, &Correction{})
	if err != nil {
		return nil, err
	}
	err = each(ctx, db, rest, func(r *machine.Record) error {
		problem, risk := known.judge(r)
		if p.Risky == 0 && !c.MayBillTwice {
			problem = cmp.Or(problem, risk)
		}
		if problem != "" {
			return action.Inputf("item %d: %s. Nothing more was done: run the preview again", r.ID, problem)
		}
		return nil
	})
	return copying(ctx, p, func(tx pgx.Tx, _ *action.Act, page []*machine.Record) error {
		var copies []Successor
		for _, r := range page {
			s := (&Correction{}).succeed(r)
			if s.Problem != "" {
				return fmt.Errorf("item %d: %s: run the preview again", r.ID, s.Problem)
			}
			copies = append(copies, s)
		}
		return replaceAll(ctx, tx, copies, c.By)
	}), err
}
