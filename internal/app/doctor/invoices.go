package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/invoice"
)

// invoices reports the stored results of comparing invoices.
func (d *Doctor) invoices(ctx context.Context) {
	const check = "bills"
	summaries, err := invoice.Summarize(ctx, d.db)
	if err != nil {
		d.trouble(check, err)
	}
	for _, s := range summaries {
		lane := sanitize.Line(s.Lane)
		if s.Unsettled > 0 {
			d.add(check, Fail, "weir invoices late shows the customers, amounts and causes; weir invoices carry or weir invoices write-off settles them",
				"lane %s: the invoices differ from the usage in %s", lane, units.Plural(s.Unsettled, "line"))
		}
		if s.Problem != "" && d.Config.Lanes[s.Lane].Type == "stripe" {
			d.add(check, Warn, "relays try again by themselves: see docs/invoices.md for the permissions and requests that they need",
				"lane %s: invoices are not compared, or not all: %s", lane, sanitize.Line(s.Problem))
		}
	}
}
