package status

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/subscription"
)

func subscriptionsCommand() *kit.Command {
	return &kit.Command{
		Use:   "subscriptions",
		Short: "Show which rows of subscribed tables became items, and which are held",
		Long: `Show how many rows of each subscription have become items, and which rows are held, with the
reason. For an outbox table, WAITING is the number of pending rows. It exits with 3 if a
subscription or a row has a problem that you must fix.`,
		Run: showSubscriptions,
	}
}

// showSubscriptions also tries whether a pass would work, as far as the role may.
func showSubscriptions(ctx context.Context, a *kit.App) error {
	all, err := subscription.ReadStatus(ctx, a.DB)
	if err != nil {
		return err
	}
	for i, s := range all {
		if s.Table != "" {
			continue // its status has tried that
		}
		if err := subscription.Rehearse(ctx, a.DB, s.Name); err != nil && !pgerr.Missing(err) {
			all[i].Problem = pgerr.Text(err)
		}
	}
	w := a.Result(all)
	t := w.Table("NAME", "ITEMS", "SKIPPED", "WAITING", "HELD", "LAST PASS")
	for _, s := range all {
		t.Row(s.Name, s.Items, s.Skipped, s.Waiting, s.Held, units.Age(time.Since(s.CutAt))+" ago")
	}
	t.PrintOr("There are no subscriptions. docs/relay/own-outbox.md and docs/relay/tables.md show how to make one.")
	for _, s := range all {
		if s.Problem != "" {
			w.Say("\n%s: %s", s.Name, s.Problem)
		}
		if s.Table != "" && s.Waiting > 0 {
			w.Say("\n%s: %s has %s.", s.Name, s.Table, s.Pending())
		}
		switch {
		case s.Held == 0:
		case s.Table != "":
			w.Say("\n%s holds %s that can't become items. Later rows with the same order_key wait too. "+
				"Correct the rows or the settings; weir.held_rows lists them all.",
				s.Name, units.Plural(s.Held, "row"))
		default:
			w.Say("\n%s holds %s that can't become items. Correct the rows or the view; weir.staged_rows lists them all.",
				s.Name, units.Plural(s.Held, "row"))
		}
		for _, r := range s.Sample {
			w.Say("  %s: %s", r.Key, r.Error)
		}
	}
	troubled := slices.DeleteFunc(all, func(s subscription.Status) bool { return s.Held == 0 && s.Problem == "" })
	return kit.Findings(len(troubled))
}
