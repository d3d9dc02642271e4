package cleanup

import (
	"context"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/retention"
)

// retentionCommand returns weir retention, which previews what relays remove by themselves.
func retentionCommand() *kit.Command {
	var list bool
	c := &kit.Command{
		Use:   "retention",
		Short: "Show which items relays remove by themselves",
		Long: `Show each lane's retention rule, how many items are due for removal, and how many are old enough
but stay because they aren't confirmed. This changes nothing, so you can try a rule with --set
before you configure it.`,
		Example: `  weir retention
  weir retention --list --set lanes.stripe.keep=90d`,
		Run: func(ctx context.Context, a *kit.App) error {
			removals, _, err := a.Settings.RemovalsIn(ctx, a.DB)
			if err != nil {
				return err
			}
			if list {
				return listRemovable(ctx, a, removals...)
			}
			store, err := removingStore(ctx, a.DB)
			if err != nil {
				return err
			}
			rules := []Rule{}
			for _, r := range removals {
				old, err := retention.Count(ctx, store, r, 0)
				if err != nil {
					return err
				}
				rules = append(rules, Rule{r.Lane, a.Settings.Lanes[r.Lane].Remove, units.Duration(r.Keep), old})
			}
			t := a.Result(rules).Table("LANE", "REMOVES", "AFTER", "DUE", "UNCONFIRMED")
			for _, r := range rules {
				t.Row(r.Lane, r.Remove, r.Keep, r.Due, r.Unconfirmed)
			}
			t.PrintOr("No lane removes items.")
			return nil
		},
	}
	c.BoolVar(&list, "list", false, "list the items that are due for removal")
	return c
}

// Rule says which items of a lane relays remove, and how many are old enough.
type Rule struct {
	Lane   string `json:"lane"`
	Remove string `json:"remove"`
	Keep   string `json:"keep"`
	retention.Old
}
