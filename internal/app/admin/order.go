package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// OutOfOrder describes the items that an action would send after later ones of their keys.
type OutOfOrder struct {
	Items   int  `json:"items"`
	Later   int  `json:"later_items"`        // that were sent already, or will be sent first
	AtLeast bool `json:"at_least,omitempty"` // only a part of the later items was read, so both may be 0

	// Example is one of Items, and ExampleLater is the latest item that goes before it.
	Example      int64 `json:"example"`
	ExampleLater int64 `json:"example_later"`

	// EndsAtNewest reports that the action then sends the newest message of each such key again.
	EndsAtNewest bool `json:"ends_at_newest,omitempty"`

	ids []int64 // of Items; a stored preview lacks them
}

// Warning says what would happen, and why that matters.
func (o *OutOfOrder) Warning() string {
	effect := "A receiver that keeps the last message it gets would end up with older data."
	if o.EndsAtNewest {
		effect = "So weir then sends the newest message of each affected ordering key again."
	}
	if o.Items == 0 {
		return "These items may arrive after later ones of the same ordering key. There are too many later items to " +
			"check them all. " + effect
	}
	items := units.Plural(o.Items, "item")
	later := units.Plural(o.Later, "later item")
	if o.AtLeast {
		items = "At least " + items
		later = "at least " + later
	}
	return fmt.Sprintf("%s would arrive after %s of the same ordering key, such as item %d after item %d. %s",
		items, later, o.Example, o.ExampleLater, effect)
}

// keyedItem is what decides an item's place in the order.
type keyedItem struct {
	id          int64
	place       int64 // the id of its original: a copy is as early as that
	source, key string
}

// keyedItems are the items of an action, by lane.
type keyedItems map[string][]keyedItem

func (k keyedItems) add(r *machine.Record) {
	item := keyedItem{id: r.ID, place: originalOf(r), source: deref(r.Source), key: deref(r.OrderKey)}
	k[r.Exporter] = append(k[r.Exporter], item)
}

// line names the items among which this one keeps its order, as monitor.ReadLaterItems does. It is "" if there
// are none.
func (it keyedItem) line(order machine.Order) string {
	switch {
	case order == machine.StopTheLine:
		return "all"
	case order == machine.PerSource:
		return it.source
	case it.key == "":
		return ""
	}
	return it.source + "\x1f" + it.key
}

// outOfOrder returns which of an action's items would arrive after later ones, or nil if none would.
func (db *Database) outOfOrder(ctx context.Context, act *Action, items keyedItems) (*OutOfOrder, error) {
	if len(items) == 0 || act == Retry { // a relay would send them in the same order
		return nil, nil
	}
	relays, err := home.Relays(ctx, db)
	if err != nil {
		return nil, err
	}
	types, err := db.laneTypes(ctx)
	if err != nil {
		return nil, err
	}
	found := &OutOfOrder{EndsAtNewest: act == Replay}
	for lane, ofLane := range sorted.Map(items) {
		order := db.orderOf(lane, relays)
		if order == machine.BestEffort && types.bills(lane) {
			continue // the provider goes by the usage's own time
		}
		before := found.Items
		if err := found.addLane(ctx, db, act, lane, order, ofLane); err != nil {
			return nil, err
		}
		if order == machine.BestEffort && (found.Items > before || found.AtLeast) {
			found.EndsAtNewest = false
		}
	}
	if found.Items == 0 && !found.AtLeast {
		return nil, nil
	}
	return found, nil
}

// recheckOrder refuses to begin a preview that had no warning, if later messages have passed its own since. A replay is
// exempt: in a busy lane, every new preview would be out of date in the same way. See EndAtNewest.
func (db *Database) recheckOrder(ctx context.Context, p *Preview) error {
	sends := slices.ContainsFunc(p.Moves, func(m Move) bool { return m.To == machine.Pending })
	if !sends || !p.Messages || p.Action == Replay.Name || p.OutOfOrder != nil || p.Act != nil {
		return nil
	}
	act, err := ActionNamed(p.Action, "")
	if err != nil {
		return err
	}
	items := keyedItems{}
	_, err = db.find(ctx, inspect.Filter{Preview: p.Token, States: act.From, Brief: true}, items.add)
	if err != nil {
		return err
	}
	now, err := db.outOfOrder(ctx, act, items)
	if now != nil {
		return action.Inputf("later items were enqueued or sent since this preview, so nothing was done. "+
			"%s Run the preview again", now.Warning())
	}
	return err
}

// orderOf returns a lane's order as a running relay has it, or else as the settings do.
func (db *Database) orderOf(lane string, relays []home.Relay) machine.Order {
	for _, r := range relays {
		if order := r.Lanes[lane].Order; order != "" {
			return order
		}
	}
	if l := db.Settings.Lanes[lane]; l != nil {
		return l.Order
	}
	return machine.BestEffort
}

// goFirst returns the states of the later items that arrive, or may have arrived, before those of the action.
func (act *Action) goFirst(order machine.Order) []machine.State {
	sent := []machine.State{machine.Leased, machine.Accepted, machine.Confirmed, machine.Uncertain}
	joinsTheEnd := act == Replay || act.Name == Resend.Name && order != machine.StopTheLine
	if joinsTheEnd || act == Hold {
		return append(sent, machine.Pending)
	}
	return sent
}

// addLane counts the items of one lane.
func (o *OutOfOrder) addLane(
	ctx context.Context, db machine.DB, act *Action, lane string, order machine.Order, items []keyedItem,
) error {
	earliest := map[string]int64{} // place, by line
	seen := map[int64]bool{}       // places: the action's own items keep their order, and others count once
	for _, it := range items {
		seen[it.place] = true
		if line := it.line(order); line != "" && (earliest[line] == 0 || it.place < earliest[line]) {
			earliest[line] = it.place
		}
	}
	if len(earliest) == 0 {
		return nil
	}
	search := monitor.LaterSearch{Lane: lane, Order: order, After: earliest, States: act.goFirst(order), Most: len(items) + searchMost}
	latest := map[string]keyedItem{} // by line
	more, err := monitor.ReadLaterItems(ctx, db, search, func(other monitor.LaterItem) {
		place := originalByRef(other.ID, other.SubjectRef)
		if seen[place] || place < earliest[other.Line] {
			return
		}
		seen[place] = true
		o.Later++
		if place > latest[other.Line].place {
			latest[other.Line] = keyedItem{id: other.ID, place: place}
		}
	})
	o.AtLeast = o.AtLeast || more
	for _, it := range items {
		later := latest[it.line(order)]
		if later.place <= it.place {
			continue
		}
		if o.Items == 0 {
			o.Example = it.id
			o.ExampleLater = later.id
		}
		o.Items++
		o.ids = append(o.ids, it.id)
	}
	return err
}
