package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/weir-relay/weir/machine"
)

// ItemWatch follows the first page of a filter. It misses what comes and goes between two looks.
type ItemWatch struct {
	Filter machine.Filter
	known  map[int64]sighting
}

type sighting struct {
	state     machine.State
	token     int64
	abandoned bool
}

func sight(r *machine.Record) sighting { return sighting{r.State, r.LeaseToken, r.AbandonedAt != nil} }

// Next returns the page, and the items that have come or changed since the last call, also if they left the page by that.
func (w *ItemWatch) Next(ctx context.Context, db machine.DB) (p *Page, changed []*machine.Record, err error) {
	if p, err = List(ctx, db, w.Filter); err != nil {
		return nil, nil, err
	}
	now, gone := map[int64]sighting{}, maps.Clone(w.known)
	for _, r := range p.Items {
		now[r.ID] = sight(r)
		delete(gone, r.ID)
	}
	if len(gone) > 0 {
		if changed, err = machine.Records(ctx, db, machine.Filter{IDs: slices.Collect(maps.Keys(gone)), Limit: len(gone), Brief: w.Filter.Brief}); err != nil {
			return nil, nil, err
		}
	}
	changed = slices.DeleteFunc(append(changed, p.Items...), func(r *machine.Record) bool { return w.known[r.ID] == sight(r) })
	w.known = now
	return p, changed, nil
}
