package kit

import (
	"cmp"
	"fmt"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// Unbilled prints a table of unbilled usage, if there is any. It names the largest tenants of each meter and reason.
func (w Text) Unbilled(usage unbilled.Usage, mostTenants int) {
	t := w.Table("METER", "TENANT", "QUANTITY", "ROWS", "REASON")
	for _, l := range usage.Lines(mostTenants) {
		rows := "–"
		if l.CountsUnbilledRows() {
			rows = units.Thousands(fmt.Sprint(l.Rows))
		}
		reason := l.Reason
		if l.First {
			reason += ": " + l.Why
		}
		t.Row(cmp.Or(l.Meter, "–"), Short(l.Label, 60), l.Quantity, rows, reason)
	}
	t.PrintBetween("\nNot billed until you fix the cause:\n", "")
}
