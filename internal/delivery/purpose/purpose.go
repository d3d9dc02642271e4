// Package purpose says what each lane is for: it bills at a provider, carries usage to another destination, or only
// relays messages. That one fact chooses the deadlines, words and pages that people see.
//
// A command may run without the relays' settings, so the database is asked too. If any source says that a lane carries
// usage, it does. A lane that nobody knows is treated as if it did.
package purpose

import (
	"context"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// Lane is what is known of one lane. The zero value is a lane that nobody knows.
type Lane struct {
	Types    []string // of its destinations; several if the sources disagree
	Metered  bool     // a meter of raw usage sends its windows through it, or once did
	Declared bool     // settings say that its receiver bills, or a relay's once did
}

// Known reports whether anybody has said where the lane sends.
func (l Lane) Known() bool { return len(l.Types) > 0 }

// Bills reports whether the lane is known to send to a billing provider, whose sums and invoices weir can read.
func (l Lane) Bills() bool { return provider.Of(l.Types...).Bills() }

// CarriesUsage reports whether the lane's items are known to be billed, by a provider or by any other receiver.
func (l Lane) CarriesUsage() bool { return l.Bills() || l.Metered || l.Declared }

// OnlyMessages reports whether the lane is known to carry no usage.
func (l Lane) OnlyMessages() bool { return l.Known() && !l.CarriesUsage() }

// Lanes has the lanes by name.
type Lanes map[string]Lane

// OnlyMessages reports whether there are lanes, and all of them are known to relay messages. A lane of the type null
// delivers nothing, and may stand in for one that bills.
func (all Lanes) OnlyMessages() bool {
	for _, l := range all {
		if !l.OnlyMessages() || slices.Contains(l.Types, "null") {
			return false
		}
	}
	return len(all) > 0
}

// MessageLanes returns the names of the lanes that are known to carry no usage, in order.
func (all Lanes) MessageLanes() []string {
	var names []string
	for name, l := range all {
		if l.OnlyMessages() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Settings are a relay's or a command's.
type Settings interface {
	// Purposes returns the lanes as the settings alone describe them, in a map that the caller may change.
	Purposes() Lanes
	// LanesAssumed reports that nobody has configured a lane, so that there is only the default.
	LanesAssumed() bool
}

// typesSQL selects the lanes of relays, those that have sent live items, and those that are recorded to bill. A relay's
// role needs no privilege on weir.meters unless it counts usage.
const typesSQL = `
SELECT coalesce(array_agg(lane), '{}'), coalesce(array_agg(type), '{}'), has_table_privilege('weir.meters', 'SELECT'),
       ARRAY(SELECT exporter FROM weir.lane_controls WHERE bills)
  FROM (SELECT l.key, l.value ->> 'type' FROM weir.relays r, jsonb_each(r.lanes) l
         UNION
        SELECT l.key, d ->> 'type' FROM weir.home h, jsonb_each(h.destinations) l, jsonb_array_elements(l.value) d
       ) known (lane, type)
 WHERE type <> ''`

// Read returns the lanes of the settings and of the database. With an error, it returns those that it has found so far.
func Read(ctx context.Context, db machine.DB, settings Settings) (Lanes, error) {
	all := settings.Purposes()
	var names, types, declared []string
	var mayReadMeters bool
	into := []any{&names, &types, &mayReadMeters, &declared}
	err := fetch.Rows(ctx, db, "read the types of the lanes", typesSQL).Each(into, func() error { return nil })
	if err != nil {
		return all, err
	}
	if len(names) > 0 && settings.LanesAssumed() && !all.anyMetered() {
		clear(all)
	}
	for i, name := range names {
		all.addType(name, types[i])
	}
	for _, name := range declared {
		all.declare(name)
	}
	if !mayReadMeters || len(all.MessageLanes()) == 0 {
		return all, nil
	}
	metered, err := fetch.Value[[]string](ctx, db, "read the lanes of the meters",
		`SELECT ARRAY(SELECT DISTINCT exporter FROM weir.meters)`)
	for _, name := range metered {
		all.addMeter(name)
	}
	return all, err
}

func (all Lanes) anyMetered() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(all)), func(l Lane) bool { return l.Metered })
}

func (all Lanes) addType(name, laneType string) {
	l := all[name]
	if !slices.Contains(l.Types, laneType) {
		l.Types = append(l.Types, laneType)
	}
	all[name] = l
}

func (all Lanes) declare(name string) {
	l := all[name]
	l.Declared = true
	all[name] = l
}

func (all Lanes) addMeter(name string) {
	l := all[name]
	l.Metered = true
	all[name] = l
}
