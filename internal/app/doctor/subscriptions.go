package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/subscription"
)

// subscriptions is the check of weir doctor whether the rows of subscriptions become items.
func (d *Doctor) subscriptions(ctx context.Context) {
	const check = "subscriptions"
	all, err := subscription.ReadStatus(ctx, d.db)
	if err != nil {
		if len(d.Config.Subscriptions) > 0 || !pgerr.Missing(err) { // a relay that follows none need not read them
			d.failed(check, err)
		}
		return
	}
	d.outboxTables(ctx, check, all)
	found := map[string]subscription.Status{}
	for name := range d.Config.Subscriptions {
		found[name] = subscription.Status{}
	}
	for _, s := range all {
		found[s.Name] = s
	}
	for name, s := range sorted.Map(found) {
		entry, follows := d.Config.Subscriptions[name]
		if entry.Table != "" || s.Table != "" {
			continue // see outboxTables
		}
		var err error
		if follows && !d.roles.person {
			err = subscription.Rehearse(ctx, d.db, name)
		}
		if pgerr.Kind(err) != "" {
			d.add(check, Fail, "compare the subscription's view and grants with docs/relay/tables.md", "%s: %s",
				name, pgerr.Text(err))
			continue
		}
		d.timeFilter(ctx, check, name)
		d.unorderedKey(ctx, check, name)
		switch {
		case err != nil && err.Error() != s.Problem:
			d.add(check, Fail, "compare the subscription's view, grants and settings with docs/relay/tables.md", "%s: %v", name, err)
		case s.Problem != "" || s.Held > 0: // the check health reports these
		case !follows:
			d.add(check, Note, "",
				"%s isn't under subscriptions in this configuration: another relay has to turn its rows into items", name)
		default:
			d.ok(check, "%s has enqueued %s", name, units.Plural(s.Items, "item"))
		}
	}
}

// timeFilter warns of a subscription whose filter depends on the time.
func (d *Doctor) timeFilter(ctx context.Context, check, name string) {
	clock, err := subscription.TimeFilter(ctx, d.db, name)
	if !d.failed(check, err) && clock != "" {
		d.add(check, Warn, "remove the time from the filter of weir.subscription_"+name+". To send rows at a later time, "+
			"set the table up as an outbox table: see docs/relay/own-outbox.md",
			"%s: its filter depends on the time, because it uses %s. weir reads each row only once, "+
				"so a row that doesn't match at that moment blocks the other rows, or is skipped for good", name, clock)
	}
}

// unorderedKey warns of a subscription whose items have an order that its key can't keep.
func (d *Doctor) unorderedKey(ctx context.Context, check, name string) {
	kind, err := subscription.UnorderedKey(ctx, d.db, name)
	if d.failed(check, err) || kind == "" {
		return
	}
	d.add(check, Warn,
		"make a serial column the view's key, or set the table up as an outbox table: see docs/relay/own-outbox.md",
		"%s: rows that weir reads together become items in the order of their key, which is a %s. "+
			"Unless such keys rise with each insert, items with the same order_key are sent out of order", name, kind)
}
