package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

// UnknownLane returns the InputError for a lane that isn't among all.
func UnknownLane(all purpose.Lanes, name string) error {
	return action.Inputf("neither the settings nor a relay has the lane %q. They have %s: correct the name, or pass another "+
		"file with --config",
		name, config.Some(slices.Sorted(maps.Keys(all))))
}

// PauseWords says who has paused a lane, as in "paused by ann since 2027-01-02T08:00:00Z (maintenance)".
func PauseWords(p *control.Pause) string {
	return sanitize.Line(fmt.Sprintf("paused by %s since %s (%s)", p.Actor, units.Time(p.Since), p.Reason))
}

// nextWithControls is next, with the pause that keeps a pending item back, or the retry that ends its wait.
func (db *Database) nextWithControls(ctx context.Context, it *Item, fate Fate) []string {
	r := it.Record
	if r.State != machine.Pending {
		return db.next(ctx, it, fate)
	}
	controls, _ := control.Read(ctx, db) // the other advice is still right
	if p := controls[r.Exporter].Pause; p != nil {
		return []string{"Its lane is " + PauseWords(p) + ".", command("", "resume %s", sanitize.Argument(r.Exporter))}
	}
	if onpurpose.Doubled(r) {
		return Advice(r, fate)
	}
	lines := db.next(ctx, it, fate)
	if r.LastError == nil || it.WaitsFor != 0 {
		return lines
	}
	return slices.Insert(lines, 1, command("try it now", "retry %d", r.ID))
}
