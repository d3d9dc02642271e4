package bills

import (
	"context"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
)

func invoicesSettledCommand() *kit.Command {
	var filter store.Filter
	c := &kit.Command{
		Use:   "settled",
		Short: "Add up by month what was carried forward or written off",
		Long: `Add up what people and the policy have carried forward or written off, by meter and by
the month of the decision in UTC. The view weir.settlements has each decision.

Carried usage may cost less on the later invoice, for example if a larger plan includes it. Once
that invoice is final, a second table shows the money that you have forgone.`,
		Example: "  weir invoices settled --meter tokens --json",
		On:      kit.FirstDatabase,
		Run: func(ctx context.Context, a *kit.App) error {
			if err := checkFilter(filter); err != nil {
				return err
			}
			months, err := store.Months(ctx, a.DB, filter)
			if err != nil {
				return err
			}
			proceeds, err := store.CarryProceeds(ctx, a.DB, filter)
			if err != nil {
				return err
			}
			w := a.Result(map[string]any{"months": months, "proceeds": proceeds})
			if len(months) == 0 {
				w.Say("Nothing was carried forward or written off.")
				return nil
			}
			t := w.Table("MONTH", "LANE", "MODE", "METER", "CARRIED", "WRITTEN OFF", "OF THAT FREE",
				"DECISIONS", "BY POLICY")
			for _, m := range months {
				t.Row(m.Month, m.Lane, m.Mode, m.Meter, m.Carried, m.WrittenOff, m.Free, m.Decisions, m.ByPolicy)
			}
			t.Print()
			printProceeds(w, proceeds)
			return nil
		},
	}
	lineFlags(c, &filter)
	return c
}

func printProceeds(w kit.Text, proceeds []store.Proceeds) {
	if len(proceeds) == 0 {
		return
	}
	w.Say("")
	w.Say("Carried usage that has been invoiced since:")
	t := w.Table("MONTH", "LANE", "MODE", "METER", "WAS WORTH", "BILLED AS", "FORGONE", "CURRENCY")
	for _, p := range proceeds {
		t.Row(p.Month, p.Lane, p.Mode, p.Meter, p.OwnCost, p.Billed, p.Forgone, p.Currency)
	}
	t.Print()
}
