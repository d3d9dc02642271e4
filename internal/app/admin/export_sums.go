package admin

import (
	"io"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count/balance"
)

// ExportBalances writes the meters' balances over a period as CSV.
func ExportBalances(w io.Writer, from, to time.Time, meters []balance.Meter) error {
	const header = "meter,aggregate,from,to,rows,a_rows,without_window,b_windows,open,held,unbilled,corrected,c_items," +
		"sending,not_compared,need_a_person,abandoned,removed,differ,acknowledged,d_provider"
	return export(w, "csv", meters, header, func(m balance.Meter) []any {
		b := m.Balance
		sums := []any{b.A, b.Strays, b.B, b.Open, b.Held, b.Unbilled, b.Corrected, b.C,
			b.Sending, b.Uncompared, b.Waiting, b.Abandoned, b.Removed(), b.Differs, b.Acknowledged, b.D}
		if m.Aggregate == "last" { // its values don't add up
			sums = slices.Repeat([]any{""}, len(sums))
		}
		return append([]any{m.Name, m.Aggregate, from, to, b.Rows}, sums...)
	})
}

// ExportDrifts writes hours that differ as CSV.
func ExportDrifts(w io.Writer, drifts []monitor.Drift) error {
	return export(w, "csv", drifts, "hour,lane,mode,customer,meter,weir,provider,difference,more,explained,found_at,checked_at", func(d monitor.Drift) []any {
		return []any{d.Hour, d.Exporter, d.Mode, d.Customer, d.Meter, d.Expected, d.Found, d.Found.Sub(d.Expected), d.Side, d.Explained, d.FoundAt, d.CheckedAt}
	})
}
