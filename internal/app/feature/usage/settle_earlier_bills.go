package usage

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/follow"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/health"
)

// dismissEarlierBills ends the warning that a table's earlier settings have overcharged. It changes no bill.
func dismissEarlierBills(ctx context.Context, a *kit.App, chosen follow.Selection, dismiss bool) error {
	if !dismiss || chosen.Cause != "" || chosen.Tenant != "" {
		return action.Inputf("--why %s needs --dismiss, and takes no --cause or --tenant: "+
			"to refund those bills instead, see docs/billing/changing.md", chosen.Reason)
	}
	comparisons, err := follow.ReadComparisons(ctx, a.DB)
	if err != nil {
		return err
	}
	var warnings []string
	for _, c := range comparisons {
		if p, found := c.StaysBilled(); found && p.Level == health.Warn && c.Source == chosen.Source {
			warnings = append(warnings, strings.ReplaceAll(p.Text, "`", ""))
		}
	}
	if len(warnings) == 0 {
		return action.Inputf("there is no such warning: weir doctor names --table if there is one")
	}
	selection := "dismiss the warning that " + strings.Join(warnings, "; ")
	done, err := action.TryList(ctx, &a.Action, a.DB, selection, func(tx pgx.Tx) ([]string, error) {
		_, err := chosen.Settle(ctx, tx, false)
		return warnings, err
	})
	if err != nil {
		return err
	}
	w := a.Result(done)
	for _, warning := range warnings {
		w.Say("%s.", warning)
	}
	w.Say("Dismissing this warning refunds nothing.")
	a.Conclude(w, "The warning is dismissed.")
	return nil
}
