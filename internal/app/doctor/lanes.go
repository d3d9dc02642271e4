package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// lanes is the check of weir doctor for items that nobody sends, because neither this configuration nor a running relay
// has their lane.
func (d *Doctor) lanes(ctx context.Context) {
	const check = "lanes"
	relays, err := home.Relays(ctx, d.db)
	if err != nil {
		d.trouble(check, err)
		return
	}
	destinations, err := home.ReadDestinations(ctx, d.db)
	if err != nil {
		d.trouble(check, err)
		return
	}
	served := slices.Collect(maps.Keys(d.Config.Lanes))
	for _, r := range relays {
		served = slices.AppendSeq(served, maps.Keys(r.Lanes))
		d.add("relays", OK, "", "%s runs version %s, seen %s ago", r.Owner, r.Version, units.Age(max(0, time.Since(r.SeenAt))))
		for name, lane := range r.Lanes {
			if lane.Order == machine.StopTheLine {
				d.halted(ctx, name)
			}
			if lane.Waits != "" {
				what, fix := lane.Waits, ""
				if i := strings.LastIndex(what, " → "); i >= 0 {
					what, fix = what[:i], what[i+len(" → "):]
				}
				d.add(check, Fail, fix, "%s reported %s ago: lane %s %s", r.Owner, units.Age(max(0, time.Since(r.SeenAt))), name, what)
			}
			if lane.Aside != "" && destinations.Forbids(name, lane) != "" {
				d.add(check, Fail, home.MoveAdvice(name), "lane %s: relay %s sends nothing: %s", name, r.Owner, lane.Aside)
			} else if lane.Aside != "" {
				d.add(check, Fail, "correct the settings of one relay, or stop the one that sends: the other one then takes over", "lane %s: %s", name, lane.Aside)
			}
			if lane.Elsewhere > 0 {
				d.add("copy", Warn, "stop the relay on the copy, or give each configuration its own home",
					"a copy of this database is alive and also bills: the provider already had %d items of lane %s before %s sent them", lane.Elsewhere, name, r.Owner)
			}
		}
	}
	d.rows(ctx)
	unserved, err := machine.NewStore(d.db, d.Config.Policy).Unserved(ctx, served)
	switch {
	case err != nil:
		d.trouble(check, err)
	case len(unserved) > 0:
		const most = 10
		named := strings.Join(unserved[:min(most, len(unserved))], ", ")
		if more := len(unserved) - most; more > 0 {
			named += fmt.Sprintf(", and %d more", more)
		}
		d.add(check, Fail, "add these lanes to the configuration, or correct the column exporter in the producer", "items wait for lanes that no relay has: %s", named)
	default:
		d.add(check, OK, "", "every waiting item has a lane")
	}
}

// rows looks for single items that can't be changed: somebody has locked their rows, or the database has refused a bulk
// statement for them. The relays report those that they can't claim or settle.
func (d *Doctor) rows(ctx context.Context) {
	const check = "lanes"
	locked, err := machine.LockedRows(ctx, d.db)
	if err != nil {
		d.trouble(check, err)
	}
	for _, row := range locked {
		d.add(check, Fail, row.By.End, "item %d can't be changed: its row is locked by %v", row.ID, row.By)
	}
	refused, err := machine.Refused(ctx, d.db)
	if err != nil && !pgerr.Missing(err) { // the check of privileges reports that
		d.trouble(check, err)
	}
	for _, text := range refused {
		d.add(check, Fail, "correct or drop the constraint or trigger; the relay tries again by itself, and a command has to be run again", "%s", text)
	}
}

// halted checks whether a lane with machine.StopTheLine has stopped.
func (d *Doctor) halted(ctx context.Context, lane string) {
	const check = "lanes"
	id, err := machine.NewStore(d.db, d.Config.Policy).Halts(ctx, lane)
	if err != nil {
		d.trouble(check, err)
	} else if id != 0 {
		d.add(check, Fail, fmt.Sprintf("weir show %d", id), "lane %s stands still behind item %d, which needs a person", lane, id)
	}
}

// home checks whether the database is the original or a copy.
func (d *Doctor) home(ctx context.Context) {
	const check = "home"
	found, err := d.Look(d.db).Look(ctx)
	switch {
	case err != nil:
		d.trouble(check, err)
	case !found.Kind.Goes():
		d.add(check, Fail, "run weir adopt, which says more", "this database %s: relays send nothing from it", found.Kind)
	case found.Kind != home.Same:
		d.add(check, Note, "", "this database %s; the next relay adopts it", found.Kind)
	default:
		d.add(check, OK, "", "this database %s", found.Kind)
	}
}
