package admin

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/purpose"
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

// recentLaneTypes is laneTypes for pages. It holds for half a minute, unless relays come or go: relays tells those apart.
func (db *Database) recentLaneTypes(ctx context.Context, relays string) laneTypes {
	types, _ := db.types.get(ctx, relays, 30*time.Second, db.laneTypes) // the settings can do, since they only choose words
	return types
}

// OnlyMessages reports whether no lane of the database carries usage, as of the last half minute.
func (db *Database) OnlyMessages(ctx context.Context) bool {
	lastRelays := deref(db.types.last.Load()).key
	return purpose.Lanes(db.recentLaneTypes(ctx, lastRelays)).OnlyMessages()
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

// TwiceFlag returns the flag that accepts a repeat, by the name that fits the lane.
func (f Fate) TwiceFlag() string {
	if f == Delivered {
		return "--may-arrive-twice"
	}
	return "--may-bill-twice"
}

// riskRefused returns the error for a confirmation that lacks MayBillTwice.
func riskRefused(items int, fate Fate) error {
	return action.Inputf("%s may be %s twice, so nothing was done: to accept that risk, run the command in a shell with %s",
		units.Plural(items, "item"), fate, fate.TwiceFlag())
}
