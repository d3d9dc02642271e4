package usage

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func repeatFlags(c *kit.Command) *follow.RepeatFilter {
	var filter follow.RepeatFilter
	c.StringVar(&filter.Source, "table", "", "`name` of the entry in usage.tables")
	c.StringVar(&filter.Tenant, "tenant", "", "only the rows of this `tenant`")
	c.StringVar(&filter.Key, "key", "", "only the row with this `key`, such as requests:17")
	return &filter
}

// Repeats is the result of weir usage repeats.
type Repeats struct {
	Sums []follow.RepeatSum `json:"sums"` // without what was billed again
	Rows []follow.Repeat    `json:"rows"`
}

func repeatsCommand() *kit.Command {
	c := &kit.Command{
		Use:   "repeats",
		Short: "List usage that was taken back because a row was billed twice",
		Long: `A row of a followed table that is deleted and inserted again with the same key, time and value is
billed twice at first. Relays then take the second charge back. This command lists what they have
taken back in the last 90 days. To bill such usage after all, run weir usage rebill.`,
		Example: `  weir usage repeats --tenant 42`,
	}
	filter := repeatFlags(c)
	var limit int
	c.PositiveVar(&limit, "limit", 50, "maximum number of rows")
	c.Run = func(ctx context.Context, a *kit.App) error {
		sums, err := filter.Sums(ctx, a.DB)
		if err != nil {
			return err
		}
		rows, err := filter.List(ctx, a.DB, limit)
		if err != nil {
			return err
		}
		w := a.Result(Repeats{Sums: sums, Rows: rows})
		t := w.Table("KEY", "TIME", "TENANT", "METER", "QUANTITY", "TAKEN BACK", "BILLED AGAIN")
		for _, r := range rows {
			rebilled := "no"
			if r.RebilledAt != nil {
				rebilled = units.Time(*r.RebilledAt)
			}
			t.Row(r.Key, r.At, r.Tenant, r.Meter, r.Amount, r.TakenAt, rebilled)
		}
		t.PrintOr("No matching usage was taken back as a repeat.")
		if len(rows) == limit {
			w.Say("There may be more rows: raise --limit.")
		}
		if len(sums) > 0 {
			w.Say("\nTaken back in all:")
			printRepeatSums(w, sums)
		}
		return nil
	}
	return c
}

func rebillCommand() *kit.Command {
	c := &kit.Command{
		Use:   "rebill --table NAME",
		Short: "Bill usage again that was taken back as a repeat",
		Long: `Bill the usage that weir usage repeats lists, if the rows were really used a second time. Relays
don't compare these rows again.`,
		Example: `  weir usage rebill --table requests --key requests:17`,
		Confirm: action.Signed,
	}
	filter := repeatFlags(c)
	c.Check = func(*kit.App) error {
		if filter.Source == "" {
			return action.Inputf("--table is missing: weir usage repeats shows the tables")
		}
		return nil
	}
	c.Run = func(ctx context.Context, a *kit.App) error {
		until, err := a.Action.Time(ctx, a.DB)
		if err != nil {
			return err
		}
		selection := action.Selection("bill", "repeated usage", "table", filter.Source, "tenant", filter.Tenant, "key", filter.Key)
		done, err := action.TryList(ctx, &a.Action, a.DB, selection, func(tx pgx.Tx) ([]follow.RepeatSum, error) {
			sums, err := filter.Rebill(ctx, tx, until)
			if err == nil && len(sums) == 0 {
				return nil, action.Inputf("no matching usage was taken back as a repeat: weir usage repeats lists all " +
					"such usage")
			}
			var parts []unbilled.Part
			for _, s := range sums {
				parts = append(parts, unbilled.PartOf(s.Meter, s.Tenant, s.Amount, s.Rows))
			}
			a.Action.Note(unbilled.Effect("billed", parts))
			return sums, err
		})
		if err != nil {
			return err
		}
		w := a.Result(done)
		w.Say("Usage to bill again:")
		printRepeatSums(w, done.Changes)
		a.Conclude(w, "This usage is billed.")
		return nil
	}
	return c
}

func printRepeatSums(w kit.Text, sums []follow.RepeatSum) {
	t := w.Table("TABLE", "TENANT", "METER", "QUANTITY", "ROWS")
	for _, s := range sums {
		t.Row(s.Source, s.Tenant, s.Meter, s.Amount, s.Rows)
	}
	t.Print()
}
