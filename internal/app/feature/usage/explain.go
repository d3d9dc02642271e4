package usage

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/delivery/action"
)

func explainCommand() *kit.Command {
	var limit int
	var item int64
	c := &kit.Command{
		Use:   "explain ITEM",
		Short: "Show the rows behind an item",
		Long: `Show the window that an item comes from, and the rows of raw usage that were counted in it, unless
retention has removed them. This reads all raw usage, so it may take a while.`,
		Example: `  weir usage explain 4711`,
		Args:    cobra.ExactArgs(1),
		Check: func(a *kit.App) (err error) {
			item, err = strconv.ParseInt(a.Args[0], 10, 64)
			if err != nil {
				return action.Inputf("%q is not the id of an item: weir list shows them", a.Args[0])
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			e, err := report.Explain(ctx, a.DB, item, limit)
			if err != nil {
				return err
			}
			printExplanation(a.Result(e), e)
			return nil
		},
	}
	c.PositiveVar(&limit, "limit", 50, "maximum number of rows")
	return c
}

func printExplanation(w kit.Text, e report.Explanation) {
	until := "now"
	if e.To != nil {
		until = units.Time(*e.To)
	}
	t := w.Table()
	t.Row("item", fmt.Sprintf("%d, with the value %s", e.Item, e.Value))
	t.Row("tenant", e.TenantKey)
	t.Row("meter", strings.TrimSpace(e.Meter+" "+strings.Trim(e.Dimensions, "{}")))
	t.Row("window", units.Time(e.From)+" to "+until)
	t.Row("total", fmt.Sprintf("%s (%s of %d rows)", e.Total, e.Aggregate, e.Counted))
	t.Print()
	if e.Kept < e.Counted {
		w.Say("%d of the rows are no longer kept.", e.Counted-e.Kept)
	}
	if len(e.Rows) == 0 {
		return
	}
	t = w.Table("AT", "VALUE", "DIMENSIONS", "KEY")
	for _, r := range e.Rows {
		t.Row(r.At.UTC().Format(time.RFC3339Nano), r.Value, strings.Trim(r.Dimensions, "{}"), r.Key)
	}
	t.Print()
	if more := e.Kept - int64(len(e.Rows)); more > 0 {
		w.Say("… and %d more: raise --limit.", more)
	}
}
