package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// Inspector looks for items that no sums can confirm, and for what other reporters do.
type Inspector struct {
	DB interface {
		machine.DB
		store.Queryer
	}
	Lanes  []string // of the settings
	Counts bool     // the settings have meters of raw usage
}

// Sources returns all its checks.
func (in Inspector) Sources() []problem.Source {
	return []problem.Source{
		{Of: "The names of lanes", Find: in.checkLaneNames},
		{Of: "Accepted items", Find: in.checkUnconfirmable},
		{Of: "Cutovers", Find: in.checkCutovers},
	}
}

// checkUnconfirmable looks for accepted items that their lane's mapping doesn't cover.
func (in Inspector) checkUnconfirmable(ctx context.Context, cases *problem.Found) error {
	var lane string
	var n int
	var recent bool // a deploy may yet bring the mapping
	err := fetch.Rows(ctx, in.DB, "count unreadable items", `
SELECT exporter, sum(cardinality(a.items)), min(a.oldest) > now() - interval '1 hour'
  FROM weir.reconcilers r, unnest('{live,test}'::text[]) m (mode),
       LATERAL (SELECT items, oldest FROM weir.awaiting a WHERE (a.exporter, a.mode, a.meter) = (r.exporter, m.mode, '') OFFSET 0) a
 GROUP BY 1
 ORDER BY 1`).Each([]any{&lane, &n, &recent}, func() error {
		p := cases.Add(Unmapped, "add these items' version to mapping.accepted_versions, or their feature to the mapping, "+
			"and restart the relays",
			"the current mapping of lane %s doesn't cover %s, so weir can't check that the provider has counted that usage",
			lane, units.Plural(n, "accepted item"))
		if recent {
			p.Set(problem.Warning)
		}
		return nil
	})
	if pgerr.Missing(err) { // a relay that doesn't reconcile need not read them
		return nil
	}
	return err
}

// checkLaneNames asks about each lane that is gone while another one has its account. A lane's name is part of each
// item's identity, and the key of its sums and invoice lines, so the other one doesn't take its place.
func (in Inspector) checkLaneNames(ctx context.Context, cases *problem.Found) error {
	relays, err := home.Relays(ctx, in.DB)
	if err != nil {
		return err
	}
	present := slices.Clone(in.Lanes)
	for _, r := range relays {
		present = slices.AppendSeq(present, maps.Keys(r.Lanes))
	}
	all, err := home.RenamedLanes(ctx, in.DB, present)
	if pgerr.Missing(err) { // a relay that bills nobody need not read that
		return nil
	}
	for _, l := range all {
		fix := fmt.Sprintf("If you have renamed the lane, change its name back to %s. If %s is a second lane, "+
			"or your application already enqueues for it, keep both lanes in the settings", l.Old, l.New)
		p := cases.Add(LaneRenamed, fix,
			"lane %s uses the same provider account as lane %s, which is no longer in the settings, "+
				"so weir doesn't check that the items of %[2]s get invoiced",
			l.New, l.Old)
		p.Lane = l.Old
	}
	return err
}
