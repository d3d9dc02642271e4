package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/core/problem"
)

// Check is a part of an inspection. Run adds the problems that it finds.
type Check struct {
	Of  string // what it checks, as the subject of a sentence
	Run func(context.Context, *Inspection) error
}

// Problems returns what the quick checks find, never nil.
func (in Inspection) Problems(ctx context.Context) []problem.Case {
	in.openFrom = ReadOpenFrom(ctx, in.DB)
	return in.run(ctx, append([]Check{
		{"Locked items", checkLocked},
		{"Refused items", checkRefused},
		{"Old items", checkOldItems},
		{"Items in doubt", checkInDoubt},
		{"Combinations of dimensions", checkCombinations},
		{"Raw usage", checkUsage},
		{"The application's tables", checkTables},
		{"Billing periods", checkPeriods},
		{"Subscriptions", checkSubscriptions},
		{"The triggers of followed tables", checkTriggers},
		{"The comparison of followed tables", checkComparisons},
		{"Accepted items", checkUnconfirmable},
		{"Verification", checkVerification},
		{"The database's home", checkHomeName},
		{"Unused slots", checkSlots},
		{"The growth of lanes", checkGrowth},
	}, in.Checks...))
}

// MeterProblems is Problems for the checks that read all tenants or many windows. Relays make these less often.
func (in Inspection) MeterProblems(ctx context.Context) []problem.Case {
	refunds := Check{"Refunds after a failover", checkRefunds} // whoever looks need not have the relays' meters
	if !in.Counts() {
		return in.run(ctx, []Check{refunds})
	}
	return in.run(ctx, []Check{
		refunds,
		{"Customers", checkStrayCustomers},
		{"Paying tenants", checkPayersWithoutCustomer},
		{"Counted usage", checkOddUsage},
		{"Thresholds", checkThresholds},
	})
}

// run runs checks. One that fails is a problem too.
func (in *Inspection) run(ctx context.Context, checks []Check) []problem.Case {
	for _, c := range checks {
		if err := c.Run(ctx, in); err != nil {
			in.found = append(in.found, new(problem.Unchecked(c.Of, err)))
		}
	}
	all := []problem.Case{}
	for _, p := range in.found {
		all = append(all, *p)
	}
	return all
}
