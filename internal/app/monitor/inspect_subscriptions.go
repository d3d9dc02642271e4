package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/routine"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/collect/subscription"
)

// checkSubscriptions looks for rows of the application's tables that don't become items.
func checkSubscriptions(ctx context.Context, in *Inspection) error {
	all, err := subscription.ReadStatus(routine.Check(ctx), in.DB)
	if pgerr.Missing(err) { // a relay that follows none need not read them
		return nil
	}
	for _, s := range all {
		switch {
		case s.Problem != "" && s.Table == "":
			in.Add(subscription.Failing, "compare the subscription's view, grants and settings with docs/relay/tables.md",
				"subscription %s: %s", s.Name, s.Problem)
		case s.Problem != "" && s.Waiting == 0:
			in.Add(subscription.Failing, "compare the table and its settings with docs/relay/own-outbox.md",
				"subscription %s: %s", s.Name, s.Problem)
		case s.Problem != "":
			in.Add(subscription.Failing, "compare the table and its settings with docs/relay/own-outbox.md",
				"subscription %s has %s: %s", s.Name, s.Pending(), s.Problem)
		case hasBacklog(s):
			in.Add(subscription.Backlogged, "weir subscriptions shows whether their number falls",
				"subscription %s: %s has %s", s.Name, s.Table, s.Pending())
		}
		if s.Held > 0 {
			found := in.Add(subscription.RowsHeld, "correct the rows or their mapping; weir subscriptions lists them",
				"subscription %s: %s can't become items", s.Name, units.Plural(s.Held, "row"))
			found.Unbilled = in.mayCarryUsage(ctx, s.Name)
			found.Set(problem.Ticket)
			if len(s.Sample) > 0 {
				found.Text += sanitize.Line(", such as the row " + s.Sample[0].Key + ": " + s.Sample[0].Error)
			}
		}
	}
	return err
}

// hasBacklog reports whether an outbox table has more pending rows than those that are on their way at any moment.
func hasBacklog(s subscription.Status) bool {
	const page = 1000
	return s.Table != "" && (s.Waiting > page || s.Oldest != nil && time.Since(*s.Oldest) > 10*time.Second)
}
