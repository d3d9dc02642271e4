package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/retention"
)

// oldestChecked is how many of the oldest items the check of retention looks at.
const oldestChecked = 100_000

// retention looks for items that should have been removed, and for lanes in which nothing ever will be.
func (d *Doctor) retention(ctx context.Context) {
	const check = "retention"
	rules, unasked, err := d.Config.RemovalsIn(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	for _, lane := range unasked {
		d.add(check, Note, "to remove old items, set lanes."+lane+".remove", "lane %s keeps all items, since the database comes from release 0.1.0", lane)
	}
	for _, rule := range rules {
		lane, keep := rule.Lane, units.Duration(rule.Keep)
		choose := "set lanes." + lane + `.remove to "accepted" or "never", after reading docs/operate/retention.md`
		if d.Config.Confirms(lane) {
			choose = "run weir reconcile list, and resolve the hours that differ"
		}
		rule.Keep += retention.SettledWithin + 2*d.Config.Retention.Interval // by then a relay has come by
		old, err := retention.Count(ctx, purge.Store{DB: d.db}, rule, oldestChecked)
		switch {
		case d.failed(check, err):
			return
		case old.Due > 0:
			d.add(check, Warn, "start a relay with these settings. If one is already running, "+
				"its log says why it removes nothing. If it lacks privileges, run weir migrate roles",
				"nothing removes the old items of lane %s: at least %s stayed for more than %s", lane, units.Plural(old.Due, "item"), keep)
		case old.Unconfirmed > 0:
			d.add(check, Warn, choose,
				"lane %s keeps at least %s for more than %s, since it removes only confirmed items, "+
					"and these aren't confirmed", lane, units.Plural(old.Unconfirmed, "accepted item"), keep)
		case !rule.Accepted && !d.Config.Confirms(lane):
			d.add(check, Note, choose,
				"lane %s removes only confirmed items, but relays don't confirm this lane's items, so they are kept for ever",
				lane)
		default:
			d.ok(check, "lane %s removes %s items after %s, and none is overdue", lane, d.Config.Lanes[lane].Remove, keep)
		}
	}
	d.disk(ctx, rules)
}
