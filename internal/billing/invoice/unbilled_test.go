package invoice

import (
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// Two lines lack 100 each, for one cause. Whatever else lists that usage, it is added up once.
func TestUsageOfALineIsAddedUpOnce(t *testing.T) {
	meterOf := func(event string) string { return event }
	for name, c := range map[string]struct {
		cause                           verdict.Code
		reason, customer, amount, total string
	}{
		"all are items":     {verdict.Quarantined, "items.quarantined", "cus_1", "200", "200"},
		"some are items":    {verdict.Rejected, "items.rejected", "alias", "130", "200"},
		"later items too":   {verdict.Uncertain, "items.uncertain", "cus_1", "250", "250"},
		"held windows":      {verdict.Held, "held.too_old", "", "200", "200"},
		"another customer":  {verdict.Rejected, "items.rejected", "cus_2", "70", "270"},
		"another cause":     {verdict.Late, "items.rejected", "cus_1", "70", "270"},
		"a refund":          {verdict.Rejected, "items.rejected", "cus_1", "-70", "200 and a refund of 70"},
		"an unknown amount": {verdict.Rejected, "items.rejected", "cus_1", "", "at least 200"},
	} {
		line := store.Stored{Unsettled: true, Lacks: decimal.NewFromInt(100),
			Customer: "cus_1", Aliases: []string{"alias"},
			Meter: "tokens"}
		line.Causes = []verdict.Cause{{Code: c.cause, Quantity: line.Lacks.Neg()}}
		share := unbilled.Share{Customer: c.customer, Quantity: unbilled.QuantityOf(c.amount)}
		parts := []unbilled.Part{{Meter: "tokens", Reason: c.reason, Share: share}}
		unsettled := Unsettled{lanes: Lanes{{Unsettled: 2}}, lines: []store.Stored{line, line}}
		parts = append(parts, unsettled.Parts("", meterOf, parts, nil)...)
		if got := unbilled.Add(parts).Totals(); len(got) != 1 || got[0].Quantity.String() != c.total {
			t.Errorf("%s: got %v, want %s", name, got, c.total)
		}
	}
}
