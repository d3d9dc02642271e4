package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/subscription"
)

// checkSubscriptions looks for rows of the application's tables that don't become items.
func checkSubscriptions(ctx context.Context, in *Inspection) error {
	all, err := subscription.ReadStatus(ctx, in.DB)
	if pgerr.Missing(err) { // a relay that follows none need not read them
		return nil
	}
	for _, s := range all {
		if s.Problem != "" {
			in.Add("subscription.failing", health.Bad, "see docs/tables.md", "subscription %s: %s", s.Name, s.Problem)
		}
		if s.Held > 0 {
			found := in.Add("subscription.held", health.Warn, "correct the rows or the view; weir subscriptions lists them",
				"subscription %s: %s can't become items", s.Name, units.Plural(s.Held, "row"))
			found.Unbilled = true
			if len(s.Sample) > 0 {
				found.Text += sanitize.Line(", such as the row " + s.Sample[0].Key + ": " + s.Sample[0].Error)
			}
		}
	}
	return err
}
