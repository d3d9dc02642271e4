package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

// addRenamedLanes asks about each lane that is gone while another one has its account. A lane's name is part of each
// item's identity, and the key of its sums and invoice lines, so the other one doesn't take its place.
func (in *Inspection) addRenamedLanes(ctx context.Context, relays []home.Relay) error {
	present := slices.Collect(maps.Keys(in.Settings.Lanes))
	for _, r := range relays {
		present = slices.AppendSeq(present, maps.Keys(r.Lanes))
	}
	all, err := home.RenamedLanes(ctx, in.DB, present)
	if pgerr.Missing(err) { // a relay that bills nobody need not read that
		return nil
	}
	for _, l := range all {
		fix := fmt.Sprintf("Name the lane %s again. If %s is a second lane, or producers already name it, keep both in the settings", l.Old, l.New)
		p := in.Add(reconcile.LaneRenamed, fix,
			"lane %s has the same account as lane %s, which the settings lack, so nobody checks that the items of %[2]s get invoiced",
			l.New, l.Old)
		p.Lane = l.Old
	}
	return err
}
