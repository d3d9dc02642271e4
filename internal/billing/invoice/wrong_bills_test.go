package invoice

import (
	"strings"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// Refunds are added up by currency, and one without a price isn't passed off as 0.
func TestRefundsAreShownInMoney(t *testing.T) {
	var lines []store.Stored
	for _, currency := range []string{"cents (USD)", "cents (EUR)", "cents (USD)", ""} {
		lines = append(lines, store.Stored{
			Lacks: decimal.NewFromInt(-100), Unsettled: true, PolicyNote: settle.RefundDue,
			Refund: store.Cost{Amount: decimal.NewFromInt(250), Currency: currency},
		})
	}
	problem := wrongBills(lines)[0].problem()
	for _, want := range []string{"250 cents (EUR)", "500 cents (USD)", "1 line "} {
		if problem.Code != "invoice.refund" || !strings.Contains(problem.Text, want) {
			t.Errorf("want %q: %+v", want, problem)
		}
	}
}
