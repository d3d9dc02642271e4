package admin

import (
	"cmp"
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// earlierItem is the item that an ordered lane must send, or a person must settle, before a pending item can go.
type earlierItem struct {
	*Item
	order machine.Order
}

// earlierItemOf returns the item that r waits for, or nil if r is the first in its line.
func (db *Database) earlierItemOf(ctx context.Context, r *machine.Record, l *Lane) (*earlierItem, error) {
	if r.State != machine.Pending {
		return nil, nil
	}
	order := cmp.Or(l.Settings.Order, db.orderOf(r.Exporter, nil))
	first := l.HaltedBy
	if first == 0 {
		lane := machine.Claimer{Exporter: r.Exporter, Order: order}
		line := []machine.Item{{Source: deref(r.Source), OrderKey: deref(r.OrderKey)}}
		heads, err := machine.NewStore(db, machine.DefaultPolicy()).Successors(ctx, lane, line)
		if len(heads) == 0 {
			return nil, err
		}
		first = heads[0]
	}
	// Only in a line that stops does a later item go first: a replacement. Elsewhere, r has just been sent.
	if first == r.ID || first > r.ID && order != machine.StopTheLine {
		return nil, nil
	}
	it, err := db.readItem(ctx, first)
	if it == nil {
		return nil, err
	}
	return &earlierItem{Item: it, order: order}, nil
}

// advice names the item and what holds it up, with the commands that let the items behind it go on.
func (e *earlierItem) advice() []string {
	say := func(predicate string) string {
		return sanitize.Line(fmt.Sprintf("It waits for item %d, %s. Item %[1]d %[3]s", e.ID, e.place(), predicate))
	}
	show := command("shows that item, and what you can do", "show %d", e.ID)
	switch {
	case e.State != machine.Pending && e.State != machine.Leased:
		why := ReasonOf(e.Record).ForFate(e.Fate).Words + " (" + cmp.Or(e.LastFailure(), e.Code()) + ")"
		return []string{say("is " + string(e.State) + ", and blocks the lane until somebody fixes or abandons it: " + why + "."),
			show}
	case e.failure() != "":
		return []string{
			say(e.failure()),
			show,
			command("try that item now, once you have fixed the cause", "retry %d", e.ID),
			command("or never send that item, so that the later ones go on", "abandon %d", e.ID),
		}
	case e.State == machine.Pending && e.NextAttemptAt.After(e.Now):
		return []string{say("is due in " + units.Age(e.NextAttemptAt.Sub(e.Now)) + "."), show}
	}
	return []string{say("hasn't failed."), show}
}

// place says why the item comes first.
func (e *earlierItem) place() string {
	switch e.order {
	case machine.PerKey:
		return "the first unsent item with the order key " + deref(e.OrderKey)
	case machine.PerSource:
		return "the first unsent item of the source " + deref(e.Source)
	}
	return "since its lane sends one item after the other"
}
