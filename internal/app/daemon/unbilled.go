package daemon

import (
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// mostUnbilledSeries limits each metric, since a producer can make up any number of meters.
const mostUnbilledSeries = 200

// scrapeUnbilled reports unbilled usage, which is nil if it couldn't be read.
func scrapeUnbilled(s metric.Scrape, usage unbilled.Usage) {
	s.If(usage != nil).Value("unbilled_meters", float64(len(usage.Totals())),
		"Meters with usage that isn't billed until somebody acts. Absent if that can't be read. Take the maximum over relays.")
	amount := s.Series("unbilled_usage",
		"Known amount that isn't billed until somebody acts, by the reason that weir queue gives. Absent if none is known.",
		"meter", "reason")
	refund := s.Series("unbilled_refunds", "Known amount that isn't taken off a bill until somebody acts.", "meter", "reason")
	unknown := s.Series("unbilled_unknown", "1 if an unknown amount isn't billed, as while a meter's SQL fails.", "meter", "reason")
	rows := s.Series("unbilled_rows", "Rows, items or invoice lines with unbilled usage, if their number is known.", "meter", "reason")
	for _, sum := range usage[:min(len(usage), mostUnbilledSeries)] {
		q := sum.Quantity
		unknown(metric.Flag(q.Unknown), sum.Meter, sum.Reason)
		if !q.Amount.IsZero() {
			amount(q.Amount.InexactFloat64(), sum.Meter, sum.Reason)
		}
		if !q.Refund.IsZero() {
			refund(q.Refund.InexactFloat64(), sum.Meter, sum.Reason)
		}
		if sum.Rows > 0 {
			rows(float64(sum.Rows), sum.Meter, sum.Reason)
		}
	}
}
