package items

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/audit"
)

// mendCommand returns weir mend, which completes items that have lost one of their two rows.
func mendCommand() *kit.Command {
	return &kit.Command{
		Use:   "mend",
		Short: "Find and fix items that have lost one of their two rows",
		Long: `Find and fix items that have lost one of their two rows. Every item has a row in weir.outbox and
one in weir.deliveries. Logical replication, a restore or a disabled trigger can leave an item
with only one of them.

An item without a delivery row is never sent, so mend adds that row. If the item is older than 23
hours, an earlier copy of the database may have sent it, and Stripe may no longer recognise it.
Such items are quarantined as unstaged: decide with weir requeue or weir abandon. A delivery row
without an item has nothing to send, so mend removes it.

The preview counts the items and prints a token. --yes --token fixes them, unless they have changed.`,
		Example: `  weir mend`,
		Confirm: action.Unsigned,
		Run:     mend,
	}
}

// Mending says how many items have lost one of their rows, or how many were fixed.
type Mending struct {
	Performed bool   `json:"performed"`
	Unstaged  int64  `json:"unstaged"` // rows of weir.outbox that are never sent
	Orphaned  int64  `json:"orphaned"` // rows of weir.deliveries with nothing to send
	Token     string `json:"token"`
}

func mend(ctx context.Context, a *kit.App) error {
	var m Mending
	var torn []int64
	_, err := audit.Mismatches(ctx, a.DB, func(found audit.Mismatch) {
		m.Unstaged += int64(len(found.Unstaged))
		m.Orphaned += int64(len(found.Orphaned))
		torn = append(append(torn, found.Unstaged...), found.Orphaned...)
	})
	if err != nil {
		return err
	}
	a.Action.Show(torn)
	err = a.Action.Do(func() error {
		m = Mending{Performed: true}
		for part := range slices.Chunk(torn, audit.ComparePage) {
			unstaged, orphaned, err := audit.Mend(ctx, a.DB, part)
			if err != nil {
				return err
			}
			m.Unstaged += unstaged
			m.Orphaned += orphaned
		}
		return nil
	})
	if err != nil {
		return err
	}
	m.Token = a.Action.Token
	unstaged := units.Plural(m.Unstaged, "item")
	orphaned := units.Plural(m.Orphaned, "delivery row")
	switch w := a.Result(m); {
	case m.Unstaged+m.Orphaned == 0:
		w.Say("Every item has both its rows.")
	case m.Performed:
		w.Say("Added the delivery rows of %s, removed %s without an item.", unstaged, orphaned)
	default:
		a.Offer(w, "Found %s without a delivery row, and %s without an item. An item without that row is never sent. "+
			"Nothing was changed. To fix them:",
			unstaged, orphaned)
	}
	return nil
}
