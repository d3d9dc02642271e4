package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Item is an item as weir show prints it, with everything that weir knows about it.
type Item struct {
	*machine.Record
	Operations []inspect.Operation `json:"operations"`
	Next       []string            `json:"next"` // see Advice
	Story      []Step              `json:"story"`
	Resent     string              `json:"resent,omitempty"` // why it was sent more than once
	Fate       Fate                `json:"-"`
	// CarriesUsage reports that the items of its lane are billed.
	CarriesUsage bool `json:"-"`
	// WaitsFor is the item that an ordered lane must send, or a person must settle, before this pending one; or 0.
	WaitsFor int64 `json:"waits_for,omitempty"`
}

// Item returns the item with the id or identifier name.
func (db *Database) Item(ctx context.Context, name string) (*Item, error) {
	id, err := inspect.FindID(ctx, db, name)
	if err != nil {
		return nil, err
	}
	it, err := db.readItem(ctx, id)
	if err != nil {
		return nil, err
	}
	if it == nil {
		return nil, fmt.Errorf("no such item: %s: find items with weir list", name)
	}
	fate := it.Fate
	if it.State == machine.Accepted && (it.CarriesUsage || HasUsage(it.Record)) {
		fate = Billed // the advice for a delivered message offers a replay
	}
	it.Next = db.nextWithControls(ctx, it, fate)
	return it, nil
}

// readItem returns an item without advice, or nil if there is none with the id.
func (db *Database) readItem(ctx context.Context, id int64) (*Item, error) {
	found, err := inspect.Records(ctx, db, inspect.Filter{IDs: []int64{id}, Limit: 1})
	if err != nil || len(found) == 0 {
		return nil, err
	}
	done, err := inspect.Operations(ctx, db, id)
	if err != nil {
		return nil, err
	}
	attempts, err := inspect.Attempts(ctx, db, id)
	if err != nil {
		return nil, err
	}
	steps := story(found[0], attempts, done)
	types, _ := db.laneTypes(ctx) // it only chooses a word, which the settings can do too
	fate := types.fate(found[0].Exporter)
	for i := range steps {
		if steps[i].Kind == "accepted" {
			steps[i].Text = fitWords(steps[i].Text, fate)
		}
	}
	return &Item{
		Record:       found[0],
		Operations:   done,
		Story:        steps,
		Resent:       fitWords(resent(steps), fate),
		Fate:         fate,
		CarriesUsage: types[found[0].Exporter].CarriesUsage(),
	}, nil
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

// handedBack is the code of an attempt that a relay has ended without sending the item.
const handedBack = "handed_back"

// LastFailure returns the item's last error. If that only says that it was put back unsent, the one before comes first.
// last_error has only the beginning of a long answer, so the rest comes from the attempt.
func (it *Item) LastFailure() string {
	last := deref(it.LastError)
	if a := it.LastAttempt(); a != nil && a.Code != "" && strings.HasPrefix(last, handedBack) {
		return a.Code + ": " + a.Detail + "; then " + last
	}
	if a := it.LastAttempt(); a != nil && a.Code != "" {
		if before, cut, found := strings.Cut(last, a.Code+": "); found && len(a.Detail) > len(cut) {
			return before + a.Code + ": " + a.Detail
		}
	}
	return last
}

// failure says how the sends of an open item fail, as the predicate of a sentence about the item. It is "" if none has,
// or if the item waits on purpose.
func (it *Item) failure() string {
	last := strings.TrimSuffix(it.LastFailure(), ".")
	if last == "" || it.WaitReason != "" || strings.HasPrefix(last, handedBack) {
		return ""
	}
	if made := max(it.Attempts, deref(it.LastAttempt()).Number); made > 1 {
		return fmt.Sprintf("keeps failing with %s (%d attempts so far).", last, made)
	}
	return "has failed with " + last + "."
}
