package admin

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// doubted narrows f to the items in doubt. If it names items, it returns those that aren't, so that the preview can say so.
func (d *draft) doubted(ctx context.Context, f *inspect.Filter) (sure []int64, err error) {
	if f.IDs == nil {
		f.InDoubt = true
		return nil, nil
	}
	sure = slices.Clone(f.IDs)
	_, err = d.db.find(ctx, inspect.Filter{IDs: f.IDs, InDoubt: true, OldestFirst: true, Brief: true}, func(r *machine.Record) {
		sure = slices.DeleteFunc(sure, func(id int64) bool { return id == r.ID })
	})
	return sure, err
}

// doubtChecks returns what a person should know before they confirm items on their word.
func (d *draft) doubtChecks() []Answer {
	all := []Answer{{"What changes?", "Nothing changes at the destination, so make any correction there first. " +
		"weir stops listing the items as in doubt, and you can't undo that.", true}}
	if i := slices.IndexFunc(d.Moves, func(m Move) bool { return d.db.Settings.Bills(m.Lane) }); i >= 0 {
		all = append(all, Answer{"Is there evidence?", d.db.Settings.Provider(d.Moves[i].Lane) +
			"'s sums may show what has arrived, so try weir reconcile first. Once you confirm an item, weir bills no " +
			"difference for it. If weir compares the item's hour later, it reports the item as a surplus, which you must " +
			"acknowledge.", true})
	}
	return all
}
