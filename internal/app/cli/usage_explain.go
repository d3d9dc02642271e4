package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/usage/count"
)

func (a *app) usageExplainCommand() *cobra.Command {
	var limit int
	c := &cobra.Command{
		Use:   "explain ITEM",
		Short: "Show the rows behind an item",
		Long: `Show the window that an item comes from, and the rows of raw usage that were counted in it, unless
retention has removed them. This reads all raw usage, so it may take a while.`,
		Example: `  weir usage explain 4711`,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := atLeast1("--limit", limit); err != nil {
				return err
			}
			item, err := strconv.ParseInt(args[0], 10, 64)
			if err != nil {
				return usagef("%q is not the id of an item: weir list shows them", args[0])
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				e, err := count.Explain(ctx, db, item, limit)
				if err != nil {
					return err
				}
				return a.emit(e, func(w io.Writer) { printExplanation(w, e) })
			})
		},
	}
	c.Flags().IntVar(&limit, "limit", 50, "maximum number of rows")
	return c
}

func printExplanation(w io.Writer, e count.Explanation) {
	until := "now"
	if e.To != nil {
		until = e.To.UTC().Format(time.RFC3339)
	}
	table(w, nil, [][]string{
		{"item", fmt.Sprintf("%d, of %s", e.Item, e.Value)},
		{"tenant", e.TenantKey},
		{"meter", strings.TrimSpace(e.Meter + " " + strings.Trim(e.Dimensions, "{}"))},
		{"window", e.From.UTC().Format(time.RFC3339) + " to " + until},
		{"total", fmt.Sprintf("%s (%s of %d rows)", e.Total, e.Aggregate, e.Counted)},
	})
	if e.Kept < e.Counted {
		fmt.Fprintf(w, "%d of the rows are no longer kept.\n", e.Counted-e.Kept)
	}
	if len(e.Rows) == 0 {
		return
	}
	var rows [][]string
	for _, r := range e.Rows {
		rows = append(rows, []string{r.At.UTC().Format(time.RFC3339Nano), r.Value, strings.Trim(r.Dimensions, "{}"), r.Key})
	}
	table(w, []string{"AT", "VALUE", "DIMENSIONS", "KEY"}, rows)
	if more := e.Kept - int64(len(e.Rows)); more > 0 {
		fmt.Fprintf(w, "… and %d more: raise --limit.\n", more)
	}
}
