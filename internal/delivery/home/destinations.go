package home

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/machine"
)

// Destinations says where each lane has sent live items. A lane has several only if their scopes don't overlap. Whichever
// relays run, a lane's live items go nowhere else until a person moves the lane.
type Destinations map[string][]Lane

// nowhere is the type of a lane that accepts items without sending them.
const nowhere = "null"

// live is the mode of items that are billed.
const live = "live"

// ReadDestinations returns the destinations that weir.home has.
func ReadDestinations(ctx context.Context, db machine.DB) (Destinations, error) {
	return readDestinations(ctx, db, ``)
}

func readDestinations(ctx context.Context, db machine.DB, lock string) (all Destinations, err error) {
	all, err = fetch.Value[Destinations](ctx, db, "read the lanes' destinations",
		`SELECT destinations FROM weir.home WHERE one`+lock)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	return all, err
}

// Forbids returns why a relay with the lane l may not send, or "" if it may.
func (d Destinations) Forbids(name string, l Lane) string {
	for _, known := range d[name] {
		differs := l.Differs(known)
		if differs == "" && l.Type == nowhere && known.Type != nowhere {
			differs = "this relay's lane has the type null, which sends nothing"
		}
		if differs != "" && l.Overlaps(known.Scope) {
			return "the lane has sent live items to another destination (" + differs + ")"
		}
	}
	for _, known := range d[name] {
		account := known.Place["account"]
		if account != "" && l.Place["account"] == "" && !l.sharesKey(known) && l.Overlaps(known.Scope) {
			return "the lane has sent live items to the account " + account + ", and " + keyaccount.Unread
		}
	}
	return ""
}

func (l Lane) sharesKey(o Lane) bool {
	return slices.ContainsFunc(l.Keys, func(key string) bool { return slices.Contains(o.Keys, key) })
}

// MoveAdvice says what to do if Forbids keeps a relay from sending in a lane.
func MoveAdvice(name string) string {
	return "correct the lane's settings, or confirm its new destination with weir adopt --lane " + name
}

// Beyond returns the scopes of the lane's destinations that l can't send to at all. A relay leaves their items pending,
// even if no other relay runs.
func (d Destinations) Beyond(name string, l Lane) (scopes []machine.Scope) {
	for _, known := range d[name] {
		if !l.Overlaps(known.Scope) {
			scopes = append(scopes, known.Scope)
		}
	}
	return scopes
}

// Knows reports whether RecordDestination would change nothing.
func (d Destinations) Knows(name string, l Lane) bool {
	return slices.EqualFunc(d[name], d.with(name, l), func(a, b Lane) bool {
		return a.Type == b.Type && maps.Equal(a.Place, b.Place) && slices.Equal(a.Keys, b.Keys)
	})
}

// mostKeys is how many earlier keys a destination remembers.
const mostKeys = 16

// with returns the lane's destinations after l has sent a live item. It only adds facts.
func (d Destinations) with(name string, l Lane) []Lane {
	if l.Type == nowhere || d.Forbids(name, l) != "" {
		return d[name]
	}
	all, here := slices.Clone(d[name]), l.destination()
	i := slices.IndexFunc(all, func(known Lane) bool { return here.Overlaps(known.Scope) })
	if i < 0 {
		return append(all, here)
	}
	maps.Copy(here.Place, all[i].Place)
	if here.Type == "" {
		here.Type = all[i].Type
	}
	if here.Keys = all[i].Keys; !l.sharesKey(all[i]) {
		here.Keys = slices.Concat(l.Keys, here.Keys[:min(len(here.Keys), mostKeys)])
	}
	all[i] = here
	return all
}

// destination returns the part of a lane that says where its live items go.
func (l Lane) destination() Lane {
	place := map[string]string{}
	maps.Copy(place, l.Place)
	return Lane{Type: l.Type, Place: place, Keys: l.Keys, Mode: live, Accounts: l.Accounts}
}

// Where describes where a lane sends, for people.
func (l Lane) Where() string {
	var facts []string
	for what, place := range sorted.Map(l.places()) {
		facts = append(facts, what+" "+place)
	}
	if l.Mode != "" {
		facts = append(facts, "mode "+l.Mode)
	}
	return strings.Join(facts, ", ")
}

// RecordDestination records that l has sent a live item. tx is a transaction.
func RecordDestination(ctx context.Context, tx machine.DB, name string, l Lane) error {
	return changeDestinations(ctx, tx, name, func(d Destinations) []Lane { return d.with(name, l) })
}

// Move makes l the only destination of a lane, as a person has decided. If l takes no live items, the lane has none. tx is
// a transaction.
func Move(ctx context.Context, tx machine.DB, name string, l Lane) error {
	return changeDestinations(ctx, tx, name, func(Destinations) []Lane {
		if !l.Overlaps(machine.Scope{Mode: live}) {
			return nil
		}
		return []Lane{l.destination()}
	})
}

// changeSQL leaves a copied row looking copied: see the function weir.copied.
const changeSQL = `
UPDATE weir.home
   SET destinations = $1::text::jsonb,
       written_at = CASE WHEN copied THEN '-infinity' ELSE now() END
 WHERE one
RETURNING true`

func changeDestinations(ctx context.Context, tx machine.DB, name string, change func(Destinations) []Lane) error {
	all, err := readDestinations(ctx, tx, ` FOR UPDATE`)
	if err != nil {
		return err
	}
	if all == nil {
		all = Destinations{}
	}
	if all[name] = change(all); len(all[name]) == 0 {
		delete(all, name)
	}
	text, err := json.Marshal(all)
	if err != nil {
		return fmt.Errorf("save the lanes' destinations: %w", err)
	}
	_, err = fetch.Value[bool](ctx, tx, "save the lanes' destinations", changeSQL, string(text))
	if errors.Is(err, pgx.ErrNoRows) {
		err = errors.New("weir.home has no row: start a relay, which adds it")
	}
	return err
}
