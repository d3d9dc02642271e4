package admin

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/provider"
)

// Fate is what becomes of an item that arrives, as a word for advice.
type Fate string

// The fates.
const (
	Billed    Fate = "billed"
	Delivered Fate = "delivered" // in a lane of messages
)

// laneTypes has the types that the settings and the running relays give each lane.
type laneTypes map[string][]string

func typesOf(settings *config.Config, relays []home.Relay) laneTypes {
	all := laneTypes{}
	for name, l := range settings.Lanes {
		all[name] = []string{l.Type}
	}
	for _, r := range relays {
		for name, l := range r.Lanes {
			all[name] = append(all[name], l.Type)
		}
	}
	return all
}

func (db *Database) laneTypes(ctx context.Context) (laneTypes, error) {
	relays, err := home.Relays(ctx, db)
	return typesOf(db.Settings, relays), err
}

// bills reports whether a lane is known to send to a billing provider.
func (t laneTypes) bills(lane string) bool { return provider.Of(t[lane]...).Bills() }

// fate returns Delivered only if all of some lanes are known not to bill.
func (t laneTypes) fate(lanes ...string) Fate {
	if len(lanes) == 0 || slices.ContainsFunc(lanes, func(lane string) bool { return t[lane] == nil || t.bills(lane) }) {
		return Billed
	}
	return Delivered
}

// riskRefused returns the error for a confirmation that lacks MayBillTwice.
func riskRefused(items int, fate Fate) error {
	return action.Inputf("%s may be %s twice, so nothing was done: accept that separately, in a shell with --may-bill-twice", units.Plural(items, "item"), fate)
}
