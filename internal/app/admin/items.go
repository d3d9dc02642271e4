package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/machine"
)

// Item is an item as weir show prints it, with everything that weir knows about it.
type Item struct {
	*machine.Record
	Operations []machine.Operation `json:"operations"`
	Next       []string            `json:"next"` // see Advice
	Story      []Step              `json:"story"`
	Resent     string              `json:"resent,omitempty"` // why it was sent more than once
}

// Item returns the item with the id or identifier name.
func (db *Database) Item(ctx context.Context, name string) (*Item, error) {
	id, err := machine.FindID(ctx, db, name)
	if err != nil {
		return nil, err
	}
	found, err := machine.Records(ctx, db, machine.Filter{IDs: []int64{id}, Limit: 1})
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("no such item: %s: find items with weir list", name)
	}
	done, err := machine.Operations(ctx, db, id)
	if err != nil {
		return nil, err
	}
	attempts, err := machine.Attempts(ctx, db, id)
	if err != nil {
		return nil, err
	}
	steps := story(found[0], attempts, done)
	return &Item{found[0], done, db.next(ctx, found[0]), steps, resent(steps)}, nil
}

// LastAttempt returns the item's latest recorded attempt, or nil.
func (it *Item) LastAttempt() *machine.Attempt {
	for _, s := range slices.Backward(it.Story) {
		if s.Attempt != nil {
			return s.Attempt
		}
	}
	return nil
}

// LastFailure returns the item's last error. If that only says that it was put back unsent, the one before comes first.
func (it *Item) LastFailure() string {
	last := deref(it.LastError)
	if a := it.LastAttempt(); a != nil && a.Code != "" && strings.HasPrefix(last, "handed_back") {
		return a.Code + ": " + a.Detail + "; then " + last
	}
	return last
}

// Mending says how many items have lost one of their rows, or how many were fixed.
type Mending struct {
	Performed bool   `json:"performed"`
	Unstaged  int64  `json:"unstaged"` // rows of weir.outbox that are never sent
	Orphaned  int64  `json:"orphaned"` // rows of weir.deliveries with nothing to send
	Token     string `json:"token"`
}

// Mend counts the items that have lost one of their two rows. With the token of such a count, it fixes them if they are still
// the same.
func (db *Database) Mend(ctx context.Context, token string) (*Mending, error) {
	store := machine.NewStore(db, db.Settings.Policy)
	m := &Mending{}
	var torn []int64
	_, err := store.Mismatches(ctx, func(found machine.Mismatch) {
		m.Unstaged += int64(len(found.Unstaged))
		m.Orphaned += int64(len(found.Orphaned))
		torn = append(append(torn, found.Unstaged...), found.Orphaned...)
	})
	if err != nil {
		return nil, err
	}
	m.Token = tokens.Of(db.here("mend"), torn)
	if yes, err := tokens.Confirms(token, m.Token); !yes {
		return m, err
	}
	m.Performed, m.Unstaged, m.Orphaned = true, 0, 0
	for part := range slices.Chunk(torn, machine.ComparePage) {
		unstaged, orphaned, err := store.Mend(ctx, part)
		if err != nil {
			return nil, err
		}
		m.Unstaged += unstaged
		m.Orphaned += orphaned
	}
	return m, nil
}
