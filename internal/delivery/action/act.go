package action

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/machine"
)

// Act is a row of weir.acts: what a person has confirmed, and what came of it. It has an Operation for each item that it
// changed.
//
// Invariant: Done + Left <= Asked, and they are equal if and only if FinishedAt is set.
type Act struct {
	ID              int64                 `json:"operation"`
	At              time.Time             `json:"at"`
	Token           string                `json:"token"` // of its preview; "" if it isn't kept
	Action          string                `json:"action"`
	Selection       string                `json:"selection"` // on what, in words
	LookedBy        string                `json:"looked_by"`
	Actor           string                `json:"actor"` // who confirmed it
	Reason          string                `json:"reason"`
	From            []machine.State       `json:"from"`
	Asked           int                   `json:"asked"` // items, or 1 for an hour
	Done            int                   `json:"done" db:"-"`
	Moved           map[machine.State]int `json:"moved"` // by state; for an action on usage, by a word such as "billed"
	Left            int                   `json:"left"`
	LeftItems       []LeftItem            `json:"left_items"` // the first 1,000
	Acknowledgement int64                 `json:"acknowledgement,omitempty"`
	FinishedAt      *time.Time            `json:"finished_at"` // nil while it runs, and after an interruption
}

const leftMost = 1000

func (a *Act) count() {
	a.Done = int(min(a.Acknowledgement, 1))
	for _, n := range a.Moved {
		a.Done += n
	}
}

// Whole reports whether each item that the act was asked for is moved or left.
func (a *Act) Whole() bool {
	a.count()
	return a.Done+a.Left == a.Asked
}

// ActFilter selects acts. Fields that are zero select all.
type ActFilter struct {
	ID     int64
	Token  string
	Actor  string // has looked, or confirmed
	Item   int64  // was changed
	Before int64  // only lower ids
	Limit  int
}

const actsSQL = `
SELECT id, at, coalesce(token, ''), action, selection, looked_by, actor, reason, from_states, asked,
       moved, left_count, left_items, coalesce(acknowledgement, 0), finished_at
  FROM weir.acts
 WHERE ($1::bigint = 0 OR id = $1)
   AND ($2 = '' OR token = $2)
   AND $3 IN ('', actor, looked_by)
   AND ($4::bigint = 0 OR id = ANY (ARRAY(SELECT act_id FROM weir.operations WHERE item_id = $4)))
   AND ($5::bigint = 0 OR id < $5)
 ORDER BY id DESC
 LIMIT nullif($6::bigint, 0)`

// Acts returns the acts that f selects, newest first.
func Acts(ctx context.Context, db machine.DB, f ActFilter) ([]*Act, error) {
	rows, err := db.Query(ctx, actsSQL, f.ID, f.Token, f.Actor, f.Item, f.Before, f.Limit)
	acts, err := fetch.Collect(fetch.Of("read the audit log", rows, err), pgx.RowToAddrOfStructByPos[Act])
	for _, a := range acts {
		a.count()
	}
	return acts, err
}

const (
	lockActSQL  = `SELECT id FROM weir.acts WHERE token = $1 FOR UPDATE`
	beginActSQL = `
INSERT INTO weir.acts AS a (token, action, selection, looked_by, actor, reason, from_states, asked)
VALUES (nullif($1, ''), $2, $3, $4, $5, $6, coalesce($7::text[], '{}'), $8)
    ON CONFLICT (token) DO UPDATE SET finished_at = a.finished_at
RETURNING id`
)

// EnterAct makes tx a part of an act: of the one that has a's token, or else of a, which it records. It returns the act
// as it stands, and locks it, so two who confirm at once take turns.
func EnterAct(ctx context.Context, tx pgx.Tx, a Act) (*Act, error) {
	err := tx.QueryRow(ctx, lockActSQL, a.Token).Scan(&a.ID) // first, since every INSERT uses up a number
	if errors.Is(err, pgx.ErrNoRows) {
		err = tx.QueryRow(ctx, beginActSQL, a.Token, a.Action, a.Selection, a.LookedBy, a.Actor, a.Reason, a.From, a.Asked).Scan(&a.ID)
	}
	if err == nil {
		_, err = tx.Exec(ctx, `SELECT set_config('weir.act', $1::bigint::text, true)`, a.ID)
	}
	if err != nil {
		return nil, fetch.Wrap("record the action", err)
	}
	found, err := Acts(ctx, tx, ActFilter{ID: a.ID})
	if err != nil {
		return nil, err
	}
	return found[0], nil
}

const saveActSQL = `
UPDATE weir.acts
   SET moved = $2::text::jsonb -> 'moved',
       left_items = $2::text::jsonb -> 'left_items',
       left_count = $3,
       acknowledgement = nullif($4::bigint, 0),
       finished_at = CASE WHEN $5 THEN clock_timestamp() END
 WHERE id = $1
RETURNING finished_at`

// Save writes what has come of the act so far, in the transaction of EnterAct.
func (a *Act) Save(ctx context.Context, tx pgx.Tx) error {
	whole := a.Whole()
	a.LeftItems = a.LeftItems[:min(len(a.LeftItems), leftMost)]
	text, err := json.Marshal(a)
	if err == nil {
		err = tx.QueryRow(ctx, saveActSQL, a.ID, string(text), a.Left, a.Acknowledgement, whole).Scan(&a.FinishedAt)
	}
	return fetch.Wrap("record the action", err)
}

// MoveShown is TakeShown, and calls move for the items that are as they were shown. move returns the ids that it changed.
// MoveShown returns the items that were moved, and the others. An item that the database refuses to move is among the
// others, with the reason.
func MoveShown(ctx context.Context, tx pgx.Tx, token string, digests []string, move func(machine.DB, []machine.Recovery) ([]int64, error)) (moved []machine.Recovery, left []LeftItem, err error) {
	shown, err := takePortion(ctx, tx, token, digests)
	if err != nil || len(shown) == 0 {
		return nil, nil, err
	}
	type result struct {
		same []machine.Recovery
		left []LeftItem
	}
	parts, err := stuckrows.Each(ctx, tx, shown, func(s Shown) int64 { return s.ID }, func(db machine.DB, shown []Shown) (r result, err error) {
		if r.same, r.left, err = lockShown(ctx, db, shown); err != nil {
			return r, err
		}
		ids, err := move(db, r.same)
		if err == nil && len(ids) != len(r.same) {
			err = stuckrows.ErrUnchanged
		}
		return r, err
	})
	var refused stuckrows.RowErrors
	if err := refused.Keep(err); err != nil {
		return nil, nil, err
	}
	for _, e := range refused {
		left = append(left, LeftItem{e.ID, "refused by the database: " + e.Why()})
	}
	for _, r := range parts {
		moved, left = append(moved, r.same...), append(left, r.left...)
	}
	return moved, left, nil
}
