package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/usage/count"
)

func (a *app) usageSeriesCommand() *cobra.Command {
	var f count.Filter
	var from, to string
	var limit int
	c := &cobra.Command{
		Use:   "series",
		Short: "Show what is counted, by tenant, meter and dimensions",
		Long: `Show the counted usage by tenant, meter and dimensions, including windows that are still open.
--from and --to select windows by their start.`,
		Example: `  weir usage series --tenant acme
  weir usage series --meter tokens --dimension model=large --from 2026-03-01T00:00:00Z`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := atLeast1("--limit", limit); err != nil {
				return err
			}
			for _, bound := range []struct {
				flag, text string
				at         *time.Time
			}{{"--from", from, &f.From}, {"--to", to, &f.To}} {
				if bound.text == "" {
					continue
				}
				var err error
				if *bound.at, err = time.Parse(time.RFC3339, bound.text); err != nil {
					return usagef("%s %q: write a time as in 2026-03-01T14:00:00Z", bound.flag, bound.text)
				}
			}
			return a.on(c, func(ctx context.Context, db *admin.Database) error {
				series, err := count.ReadSeries(ctx, db, f, limit)
				if err != nil {
					return err
				}
				return a.emit(series, func(w io.Writer) { a.printSeries(w, series, limit) })
			})
		},
	}
	c.Flags().StringVar(&f.TenantKey, "tenant", "", "only this `tenant_key`")
	c.Flags().StringVar(&f.Meter, "meter", "", "only this `meter`")
	c.Flags().StringToStringVar(&f.Dimensions, "dimension", nil, "only series with this `name=value`; repeatable")
	c.Flags().StringVar(&from, "from", "", "only windows that begin at or after this `time`, as in 2026-03-01T14:00:00Z")
	c.Flags().StringVar(&to, "to", "", "only windows that begin before this `time`")
	c.Flags().IntVar(&limit, "limit", 50, "maximum number of series")
	return c
}

func (a *app) printSeries(w io.Writer, series []count.Series, limit int) {
	if len(series) == 0 {
		fmt.Fprintln(w, "Nothing is counted that fits.")
		return
	}
	var rows [][]string
	for _, s := range series {
		state := ""
		if s.Held > 0 {
			state = fmt.Sprintf("%d held", s.Held)
		}
		rows = append(rows, []string{
			s.TenantKey, s.Meter, strings.Trim(s.Dimensions, "{}"), s.Aggregate, s.From.UTC().Format(time.RFC3339),
			fmt.Sprint(s.Windows), fmt.Sprint(s.Rows), s.Total, s.Emitted, state,
		})
	}
	table(w, []string{"TENANT", "METER", "DIMENSIONS", "AGGREGATE", "SINCE", "WINDOWS", "ROWS", "TOTAL", "EMITTED", ""}, rows)
	if len(series) == limit {
		fmt.Fprintln(a.stderr, "There may be more series: raise --limit.")
	}
}
