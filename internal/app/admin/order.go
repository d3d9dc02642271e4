package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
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
}

// Warning says what would happen, and why that matters.
func (o *OutOfOrder) Warning() string {
	const effect = "A receiver that keeps what arrives last would go back to older data."
	if o.Items == 0 {
		return "These items may arrive after later ones of the same key: too many have come since to check them all. " + effect
	}
	items := units.Plural(o.Items, "item")
	later := units.Plural(o.Later, "later item")
	if o.AtLeast {
		items = "At least " + items
		later = "at least " + later
	}
	return fmt.Sprintf("%s would arrive after %s of the same key, such as item %d after item %d. %s",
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

// line names the items among which this one keeps its order, as laterItemsSQL does. It is "" if there are none.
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

// laterRange is how many ids a search for later items covers. No index has the keys of delivered items.
const laterRange = 1_000_000

// laterItemsSQL reads the items after the earliest place of each line. $4 is a JSON object of those places: a join
// could compare every item with every line.
const laterItemsSQL = `
SELECT d.id, l.line, coalesce((SELECT o.subject_ref FROM weir.outbox o WHERE o.id = d.id LIMIT 1), '')
  FROM weir.deliveries d
 CROSS JOIN LATERAL (
       SELECT CASE $2::text WHEN 'stop_the_line' THEN 'all'
                            WHEN 'per_source' THEN d.source
                            ELSE d.source || chr(31) || d.order_key END) l (line)
 WHERE d.exporter = $1
   AND d.id > $3 AND d.id <= $7
   AND d.id > ((SELECT $4::text::jsonb) ->> l.line)::bigint
   AND d.state = ANY ($5::text[])
 ORDER BY d.id DESC
 LIMIT $6`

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
	found := &OutOfOrder{}
	for lane, ofLane := range sorted.Map(items) {
		order := db.orderOf(lane, relays)
		if order == machine.BestEffort && types.bills(lane) {
			continue // the provider goes by the usage's own time
		}
		if err := found.addLane(ctx, db, act, lane, order, ofLane); err != nil {
			return nil, err
		}
	}
	if found.Items == 0 && !found.AtLeast {
		return nil, nil
	}
	return found, nil
}

// recheckOrder refuses to begin a preview that had no warning, if later messages have passed its own since. A replay is
// exempt, and its preview says so: in a busy lane, every new preview would be out of date in the same way.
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
	_, err = db.find(ctx, machine.Filter{Preview: p.Token, States: act.From, Brief: true}, items.add)
	if err != nil {
		return err
	}
	now, err := db.outOfOrder(ctx, act, items)
	if now != nil {
		return action.Inputf("later items have come since this preview, so nothing was done. %s Run the preview again", now.Warning())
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
	places, err := json.Marshal(earliest)
	if err != nil {
		return err
	}
	after := slices.Min(slices.Collect(maps.Values(earliest)))
	newest, err := fetch.Value[int64](ctx, db, "find the newest item", `SELECT coalesce(max(id), 0) FROM weir.deliveries`)
	if err != nil {
		return err
	}
	unread := len(items) + searchMost
	rows := fetch.Rows(ctx, db, "find later items with the same key", laterItemsSQL,
		lane, string(order), after, string(places), act.goFirst(order), unread, after+laterRange)

	latest := map[string]keyedItem{} // by line
	var other machine.Record
	var line string
	err = rows.Each([]any{&other.ID, &line, &other.SubjectRef}, func() error {
		unread--
		place := originalOf(&other)
		if seen[place] || place < earliest[line] {
			return nil
		}
		seen[place] = true
		o.Later++
		if place > latest[line].place {
			latest[line] = keyedItem{id: other.ID, place: place}
		}
		return nil
	})
	o.AtLeast = o.AtLeast || unread == 0 || newest > after+laterRange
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
	}
	return err
}
