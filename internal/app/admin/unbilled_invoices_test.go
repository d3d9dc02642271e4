package admin

import (
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/unbilled"
	"github.com/weir-relay/weir/internal/engine/verify/invoice"
)

// Two lines lack 100 each, for one cause. Whatever else lists that usage, it is added up once.
func TestUsageOfALineIsAddedUpOnce(t *testing.T) {
	db := &Database{Settings: &config.Config{}}
	for name, c := range map[string]struct {
		cause                           invoice.Code
		reason, customer, amount, total string
	}{
		"all are items":     {invoice.Quarantined, "items.quarantined", "cus_1", "200", "200"},
		"some are items":    {invoice.Rejected, "items.rejected", "alias", "130", "200"},
		"later items too":   {invoice.Uncertain, "items.uncertain", "cus_1", "250", "250"},
		"held windows":      {invoice.Held, "held.too_old", "", "200", "200"},
		"another customer":  {invoice.Rejected, "items.rejected", "cus_2", "70", "270"},
		"another cause":     {invoice.Late, "items.rejected", "cus_1", "70", "270"},
		"a refund":          {invoice.Rejected, "items.rejected", "cus_1", "-70", "200 and a refund of 70"},
		"an unknown amount": {invoice.Rejected, "items.rejected", "cus_1", "", "at least 200"},
	} {
		line := invoice.Stored{Unsettled: true, Lacks: decimal.NewFromInt(100)}
		line.Line = invoice.Line{Customer: "cus_1", Aliases: []string{"alias"}}
		line.Meter = "tokens"
		line.Causes = []invoice.Cause{{Code: c.cause, Quantity: line.Lacks.Neg()}}
		share := unbilled.Share{Customer: c.customer, Quantity: unbilled.QuantityOf(c.amount)}
		parts := []unbilled.Part{{Meter: "tokens", Reason: c.reason, Share: share}}
		parts = append(parts, db.invoiceParts([]invoice.Stored{line, line}, InvoiceLanes{{Unsettled: 2}}, parts)...)
		if got := unbilled.Add(parts).Totals(); len(got) != 1 || got[0].Quantity.String() != c.total {
			t.Errorf("%s: got %v, want %s", name, got, c.total)
		}
	}
}
