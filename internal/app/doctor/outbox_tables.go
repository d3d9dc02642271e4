package doctor

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/subscription"
)

// outboxTables checks the subscriptions that empty a table. The check health reports those whose rows wait.
func (d *Doctor) outboxTables(ctx context.Context, check string, all []subscription.Status) {
	entries := d.Config.Subscriptions
	differing, err := entries.Differences(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	for _, name := range differing {
		d.add(check, Fail, "run weir migrate up", "the database differs from the setting subscriptions.%s", name)
	}
	for _, s := range all {
		entry, follows := entries[s.Name]
		switch {
		case s.Table == "" || s.Problem != "" || s.Held > 0 || slices.Contains(differing, s.Name):
		case !follows:
			d.add(check, Note, "", "%s isn't in this configuration: another relay has to turn the rows of %s into items",
				s.Name, s.Table)
		case entry.Table == "":
			d.add(check, Fail, "restore the entry's settings, or remove it and run weir migrate up",
				"subscriptions.%s names no table, but the database still has it set up to turn the rows of %s into items",
				s.Name, s.Table)
		default:
			d.ok(check, "%s has enqueued %s; %s has %s", s.Name, units.Plural(s.Items, "item"), s.Table, s.Pending())
		}
	}

	warnings, err := entries.Warnings(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	slowdowns, err := entries.Slowdowns(ctx, d.db, d.Config.Replication.Enabled)
	if d.failed(check, err) {
		return
	}
	collisions, err := entries.Collisions(ctx, d.db, d.Config.Label(), d.Config.Labels())
	if d.failed(check, err) {
		return
	}
	for _, w := range slices.Concat(warnings, slowdowns, collisions) {
		d.add(check, Warn, w.Fix, "%s: %s", w.Subscription, w.Text)
	}
}
