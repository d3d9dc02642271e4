package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/core/health"
)

// check is a part of an inspection.
type check struct {
	of  string
	run func(context.Context) error
}

// Problems returns what the quick checks find, never nil.
func (in Inspection) Problems(ctx context.Context) []health.Problem {
	return in.run(ctx, []check{
		{"Locked items", in.locked},
		{"Refused items", in.refused},
		{"Old items", in.oldItems},
		{"Items in doubt", in.inDoubt},
		{"Combinations of dimensions", in.combinations},
		{"Raw usage", in.usage},
		{"The application's tables", in.tables},
		{"Billing periods", in.periods},
		{"Levels", in.sharedLevels},
		{"Cutovers", in.cutovers},
		{"Subscriptions", in.subscriptions},
		{"Accepted items", in.unconfirmable},
		{"Unused slots", in.slots},
	})
}

// MeterProblems is Problems for the checks that read all tenants or many windows. Relays make these less often.
func (in Inspection) MeterProblems(ctx context.Context) []health.Problem {
	if !in.counts() {
		return []health.Problem{}
	}
	return in.run(ctx, []check{
		{"Customers", in.strayCustomers},
		{"Counted usage", in.oddUsage},
		{"Thresholds", in.thresholds},
	})
}

// run runs checks. One that fails is a problem too.
func (in *Inspection) run(ctx context.Context, checks []check) []health.Problem {
	for _, c := range checks {
		if err := c.run(ctx); err != nil {
			in.found = append(in.found, new(health.Unchecked(c.of, err)))
		}
	}
	all := []health.Problem{}
	for _, p := range in.found {
		all = append(all, *p)
	}
	return all
}
