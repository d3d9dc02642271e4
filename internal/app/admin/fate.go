package admin

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/purpose"
)

// Fate is what becomes of an item that arrives, as a word for advice.
type Fate string

// The fates.
const (
	Billed    Fate = "billed"
	Delivered Fate = "delivered" // in a lane of messages
)

// laneTypes says what each lane is for.
type laneTypes purpose.Lanes

func (db *Database) laneTypes(ctx context.Context) (laneTypes, error) {
	lanes, err := purpose.Read(ctx, db, db.Settings)
	return laneTypes(lanes), err
}

// knownTypes holds for typesFor, unless relays come or go.
type knownTypes struct {
	at     time.Time
	relays []time.Time // when each was started
	types  laneTypes
}

const typesFor = 30 * time.Second

// recentLaneTypes is laneTypes for pages, which ask every few seconds. relays is nil if the caller doesn't know them.
func (db *Database) recentLaneTypes(ctx context.Context, relays []time.Time) laneTypes {
	known := db.knownTypes.Load()
	fresh := known != nil && time.Since(known.at) < typesFor
	if fresh && (relays == nil || slices.EqualFunc(relays, known.relays, time.Time.Equal)) {
		return known.types
	}
	shared, done := forAllReaders(ctx)
	defer done()
	types, err := db.laneTypes(shared)
	if err == nil { // otherwise the settings have to do, since they only choose words
		db.knownTypes.Store(&knownTypes{at: time.Now(), relays: relays, types: types})
	}
	return types
}

// OnlyMessages reports whether no lane of the database carries usage, as of the last half minute.
func (db *Database) OnlyMessages(ctx context.Context) bool {
	return purpose.Lanes(db.recentLaneTypes(ctx, nil)).OnlyMessages()
}

// bills reports whether a lane is known to send to a billing provider.
func (t laneTypes) bills(lane string) bool { return t[lane].Bills() }

// onlyMessages reports whether no invoice depends on a lane. Where none carries usage, nor does a misspelt one.
func (t laneTypes) onlyMessages(lane string) bool {
	return t[lane].OnlyMessages() || purpose.Lanes(t).OnlyMessages()
}

// fate returns Delivered only if all of some lanes are known not to bill.
func (t laneTypes) fate(lanes ...string) Fate {
	if len(lanes) == 0 || slices.ContainsFunc(lanes, func(lane string) bool { return !t[lane].Known() || t.bills(lane) }) {
		return Billed
	}
	return Delivered
}

// riskRefused returns the error for a confirmation that lacks MayBillTwice.
func riskRefused(items int, fate Fate) error {
	flag := "--may-bill-twice"
	if fate == Delivered {
		flag = "--may-arrive-twice"
	}
	return action.Inputf("%s may be %s twice, so nothing was done: accept that separately, in a shell with %s", units.Plural(items, "item"), fate, flag)
}
