package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// oldItems checks for items that aren't sent because another copy of the database may have billed them.
func (d *Doctor) oldItems(ctx context.Context) {
	const check = "old items"
	all, err := machine.NewStore(d.db, d.Config.Policy).OldItems(ctx)
	if err != nil {
		d.trouble(check, err)
	}
	for _, o := range all {
		items, recoverAll := units.Plural(int(o.Items), "old item"), "weir recover --lane "+o.Lane+" --error "+o.Code
		switch o.Code {
		case machine.CodeAwaitingSums:
			d.add(check, Warn, "a running relay asks the provider, and then sends them",
				"lane %s has %s waiting for the provider's sums, since another copy of this database may have sent them", o.Lane, items)
		case machine.CodeAlreadyCounted:
			d.add(check, Fail, "make sure that only one copy runs, then settle them by the sums: "+recoverAll,
				"this database may be a copy: the provider's sums seem to contain %s that lane %s hasn't delivered (%s)", items, o.Lane, sanitize.Line(o.Example))
		default:
			d.add(check, Fail, "if no other copy of this database has run, release them all, which may bill twice otherwise: "+recoverAll+" --as pending",
				"lane %s holds %s, since the provider's sums can't tell whether another copy of this database has billed them (%s)", o.Lane, items, sanitize.Line(o.Example))
		}
	}
}
