package usage

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/billing/count/report"
)

func seriesCommand() *kit.Command {
	var f report.Filter
	var limit int
	c := &kit.Command{
		Use:   "series",
		Short: "Show what is counted, by tenant, meter and dimensions",
		Long: `Show the counted usage by tenant, meter and dimensions, including windows that are still open.
--from and --to select windows by their start.`,
		Example: `  weir usage series --tenant acme
  weir usage series --meter tokens --dimension model=large --from 2026-03-01T00:00:00Z`,
		Run: func(ctx context.Context, a *kit.App) error {
			series, err := report.ReadSeries(ctx, a.DB, f, limit)
			if err != nil {
				return err
			}
			t := a.Result(series).
				Table("TENANT", "METER", "DIMENSIONS", "AGGREGATE", "SINCE", "WINDOWS", "ROWS", "TOTAL", "EMITTED", "")
			for _, s := range series {
				state := ""
				if s.Held > 0 {
					state = fmt.Sprintf("%d held", s.Held)
				}
				t.Row(
					s.TenantKey, s.Meter, strings.Trim(s.Dimensions, "{}"), s.Aggregate, s.From,
					s.Windows, s.Rows, s.Total, s.Emitted, state,
				)
			}
			t.PrintOr("No counted usage matches.")
			if len(series) == limit && !a.JSON {
				a.Stderr.Say("There may be more series: raise --limit.")
			}
			return nil
		},
	}
	c.StringVar(&f.TenantKey, "tenant", "", "only this `tenant_key`")
	c.StringVar(&f.Meter, "meter", "", "only this `meter`")
	c.StringToStringVar(&f.Dimensions, "dimension", nil, "only series with this `name=value`; repeatable")
	c.InstantVar(&f.From, "from", "only windows that begin at or after this `time`, as in 2026-03-01T14:00:00Z")
	c.InstantVar(&f.To, "to", "only windows that begin before this `time`")
	c.PositiveVar(&limit, "limit", 50, "maximum number of series")
	return c
}
