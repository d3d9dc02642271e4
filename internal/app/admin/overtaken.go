package admin

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
)

// This file keeps the advice for waiting messages from undoing their lane's order. Previews have their own check.

// Overtaken says which items of a Group would arrive after later messages of their keys, if they were sent again.
type Overtaken struct {
	Items   int     `json:"items"`
	AtLeast bool    `json:"at_least,omitempty"` // not all was read, so the others may be overtaken too
	IDs     []int64 `json:"ids"`                // the oldest of them

	inOrder []int64 // the oldest of the others
}

const (
	// mostJudged is how many items of a group are compared with later ones.
	mostJudged = 10_000
	// mostNamed is how many ids an advised command has.
	mostNamed = 200
)

const overtakenHarm = "If you send the older messages now, a receiver that keeps the last message it gets ends up with older data."

// Warning says why the group's items can't simply be sent again.
func (o *Overtaken) Warning() string {
	if o.Items == 0 {
		return "Later messages may have overtaken these. There are too many later messages to check them all. " + overtakenHarm
	}
	return o.finding() + " " + overtakenHarm + " Run weir queue again after each step."
}

func (o *Overtaken) finding() string {
	items := units.Plural(o.Items, "item")
	if o.AtLeast {
		items = "at least " + items
	}
	return "Later messages of the same ordering key have overtaken " + items + "."
}

// Advice is the group's Mend. If its items may be overtaken, it says that first, and leaves the steps to weir queue.
func (g Group) Advice() string {
	switch {
	case g.Overtaken == nil:
		return g.Mend
	case g.Overtaken.Items == 0:
		return "Later messages may have overtaken these. " + overtakenHarm +
			" `weir queue` checks that, and lists the commands to run"
	}
	return g.Overtaken.finding() + " " + overtakenHarm + " `weir queue` lists the commands to run"
}

// overtakenCommands is Commands for a group with overtaken items. Only the user knows what the receiver needs.
func (g Group) overtakenCommands() (commands []string) {
	send := g.Act + " %s"
	drop := "abandon %s"
	switch {
	case g.State == machine.Uncertain:
		send = "recover %s --as pending"
		drop = "recover %s --as rejected"
	case g.Mend == mendPayload:
		send = "replace %s " + g.answers[0].flags
	}
	o := g.Overtaken
	if len(o.inOrder) > 0 {
		commands = append(commands, command("not overtaken: send them, once the cause is fixed", send, joinIDs(o.inOrder, " ")))
	}
	ids := joinIDs(o.IDs, " ")
	return append(commands,
		command("overtaken: give them up, if the receiver needs only each ordering key's latest message", drop, ids),
		command("overtaken: send them only if the receiver needs every message, and takes them in any order", send, ids))
}

// sendingAction returns the action that would send an item which waits in a state.
func sendingAction(state machine.State) *Action {
	switch state {
	case machine.Rejected:
		return Resend
	case machine.Uncertain:
		return RecoverAs(machine.Pending)
	}
	return Requeue
}

// noteOvertaken sets Overtaken in the groups whose advice is to send messages of a lane with an order. Where it doesn't
// search, or that fails, all such groups may be overtaken.
func (db *Database) noteOvertaken(ctx context.Context, queue *Waiting, f *Flow, search bool) (err error) {
	var relays []home.Relay
	for _, r := range f.Relays {
		relays = append(relays, r.Relay)
	}
	ordered := func(lane string) bool {
		return f.types.fate(lane) == Delivered && db.orderOf(lane, relays) != machine.BestEffort
	}
	for i := range queue.Groups {
		g := &queue.Groups[i]
		sends := g.Act != Abandon.Name || g.Mend == mendPayload
		if !sends || !slices.ContainsFunc(g.Lanes, ordered) {
			continue
		}
		if search && err == nil {
			g.Overtaken, err = db.overtakenOf(ctx, g, ordered)
		}
		if !search || err != nil {
			g.Overtaken = &Overtaken{AtLeast: true}
		}
	}
	return err
}

// overtakenOf returns the overtaken items of a group, or nil if it has none. Its other lanes get their advice afterwards.
func (db *Database) overtakenOf(ctx context.Context, g *Group, ordered func(lane string) bool) (*Overtaken, error) {
	f := g.Filter()
	f.Lanes = slices.DeleteFunc(slices.Clone(g.Lanes), func(lane string) bool { return !ordered(lane) })
	f.Brief = true
	f.OldestFirst = true
	f.Limit = mostJudged
	var all []int64
	keyed := keyedItems{}
	err := each(ctx, db, f, func(r *machine.Record) error {
		all = append(all, r.ID)
		keyed.add(r)
		return nil
	})
	if err != nil {
		return nil, err
	}
	late, err := db.outOfOrder(ctx, sendingAction(g.State), keyed)
	if late == nil {
		return nil, err
	}
	slices.Sort(late.ids)
	o := &Overtaken{
		Items:   late.Items,
		AtLeast: late.AtLeast || len(all) == mostJudged,
		IDs:     late.ids[:min(len(late.ids), mostNamed)],
	}
	for _, id := range all {
		_, overtaken := slices.BinarySearch(late.ids, id)
		if !overtaken && !late.AtLeast && len(o.inOrder) < mostNamed {
			o.inOrder = append(o.inOrder, id)
		}
	}
	return o, nil
}

// OutOfOrderIfSent begins the line of an item's advice which says that later messages have overtaken it.
const OutOfOrderIfSent = "OUT OF ORDER, if you send it again: "

// warnOvertaken returns the line that precedes the advice for a waiting message which later ones have passed, or nil.
func (db *Database) warnOvertaken(ctx context.Context, r *machine.Record, fate Fate) ([]string, error) {
	waits := r.State == machine.Rejected || r.State == machine.Quarantined || r.State == machine.Uncertain
	if !waits || r.AbandonedAt != nil || fate != Delivered {
		return nil, nil
	}
	keyed := keyedItems{}
	keyed.add(r)
	late, err := db.outOfOrder(ctx, sendingAction(r.State), keyed)
	if late == nil {
		return nil, err
	}
	return []string{OutOfOrderIfSent + late.Warning()}, nil
}
