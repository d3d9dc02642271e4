package invoice

import (
	"strings"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// Whatever has left a remainder, its advice names the limit if only that calls a person.
func TestAdviceNamesALimitThatIsTooLow(t *testing.T) {
	for _, cause := range []verdict.Code{otherDifference, "draft", "no_subscription"} {
		for _, aboveLimit := range []bool{false, true} {
			line := store.Stored{Lacks: decimal.NewFromInt(12_000), Unsettled: true,
				Causes:     []verdict.Cause{{Code: cause}},
				PolicyNote: settle.Verdict{OnlyAboveLimit: aboveLimit}.Why()}
			if fix := wrongBills([]store.Stored{line})[0].problem().Fix; strings.Contains(fix, "write_off_up_to") != aboveLimit {
				t.Errorf("%q, above the limit %t: %s", cause, aboveLimit, fix)
			}
		}
	}
}

// weir can't see what a person bills or refunds by hand. So such advice must say when not to.
func TestAdviceThatBillsSaysWhenNotTo(t *testing.T) {
	for _, faults := range []map[verdict.Code]lineFault{lineFaults, sharedFaults} {
		for fault := range faults {
			p := wrongBill{fault: fault, customers: []string{"cus_1"}}.problem()
			if !strings.Contains(p.Fix, SettledByHand) || p.Code != "invoice."+string(fault) {
				t.Errorf("%s: got %+v", fault, p)
			}
		}
	}
}
