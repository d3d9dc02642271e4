package reconcile

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Search looks up uncertain items of Config.DB among the provider's events, and returns what that proves, by id. The
// sums may decide the others. It makes no request unless the Records are a Finder, and writes nothing.
//
// If the provider fails on the way, Search returns the results so far beside the error.
func (r *Reconciler) Search(ctx context.Context, ids map[int64]bool, maxRequests int) (proven map[int64]Proven, made int, err error) {
	finder, ok := r.lane.Config.Records.(Finder)
	if !ok {
		return nil, 0, nil
	}
	own := r.lane.Own()
	if err := own.ReadClock(ctx); err != nil {
		return nil, 0, err
	}
	var items []machine.Item
	recent := map[int64]bool{}
	err = own.Part().Each(ctx, ledger.Uncertain, func(e *ledger.Entry) {
		if e.State == machine.Uncertain && ids[e.ID] && len(items) < maxRequests*lane.FindMost {
			items = append(items, e.Item)
			recent[e.ID] = !e.Since.Before(own.Limit)
		}
	})
	if err != nil {
		return nil, 0, err
	}
	proven = map[int64]Proven{}
	for some := range slices.Chunk(items, lane.FindMost) {
		made++
		r.lane.Metrics.Requests.Inc()
		found, err := finder.Find(ctx, some, own.Now)
		if err != nil {
			return proven, made, fmt.Errorf("search for events: %w", err)
		}
		for i, f := range found {
			it := &some[i]
			if f.Verdict == "" || f.Verdict == NotCounted && recent[it.ID] { // its event may still be on its way
				continue
			}
			to := map[Verdict]machine.State{Counted: machine.Accepted, NotCounted: machine.Pending}[f.Verdict]
			proven[it.ID] = Proven{Ref: it.Ref(), Identity: it.Identity, To: to, Why: f.Why, Verdict: f.Verdict}
		}
	}
	return proven, made, nil
}
