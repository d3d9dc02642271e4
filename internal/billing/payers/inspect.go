package payers

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Inspector looks for usage that nobody will pay for, or that somebody will pay for twice.
type Inspector struct {
	DB     machine.DB
	View   string // that says who pays; "" if there is none
	Meters map[string]count.Meter
}

// Sources returns all its checks.
func (in Inspector) Sources() []problem.Source {
	all := []problem.Source{{Of: "Billing periods", Find: in.checkPeriods}}
	if len(in.Meters) == 0 {
		return all
	}
	return append(all,
		problem.Source{Of: "Who pays", Find: in.checkView},
		problem.Source{Of: "Paying tenants", Find: in.checkPayers, Slow: true})
}

func (in Inspector) checkView(ctx context.Context, cases *problem.Found) error {
	if in.View == "" {
		return nil
	}
	return cases.TakeAll(Problems(ctx, in.DB, in.View))
}

func (in Inspector) checkPayers(ctx context.Context, cases *problem.Found) error {
	var names, lanes []string
	for name, m := range in.Meters {
		names = append(names, name)
		lanes = append(lanes, m.Lane)
	}
	if err := cases.TakeAll(UnknownMeters(ctx, in.DB, names)); err != nil {
		return err
	}
	return cases.TakeAll(WithoutCustomer(ctx, in.DB, lanes))
}

// checkPeriods compares each lane's tenants with what it has learnt of subscriptions.
func (in Inspector) checkPeriods(ctx context.Context, cases *problem.Found) error {
	states, err := periods.States(ctx, in.DB)
	for _, s := range states {
		s.Report(cases)
		if err := cases.TakeAll(Forgotten(ctx, in.DB, s)); err != nil {
			return err
		}
		if err := cases.TakeAll(Unpriced(ctx, in.DB, s.Lane)); err != nil {
			return err
		}
		if err := cases.TakeAll(Doubled(ctx, in.DB, s)); err != nil {
			return err
		}
		cases.Take(Replaced(s)...)
		if err := in.checkUnclaimed(ctx, cases, s.Lane); err != nil {
			return err
		}
	}
	return err
}

// checkUnclaimed looks for subscribers whose tenants are all free, although their usage would cost money.
func (in Inspector) checkUnclaimed(ctx context.Context, cases *problem.Found, lane string) error {
	found, err := ledger.Part{DB: in.DB, Lane: lane}.Unclaimed(ctx)
	for _, u := range found {
		p := cases.Add(NotPaying,
			"set the tenant's column `paying` to true. weir then sends its usage since the subscription began. "+
				"If `weir explain` still shows some usage as free afterwards, bill only that by hand, "+
				"unless somebody already has. If the usage is meant to be free, cancel the subscription instead, "+
				"or set `paying` to NULL and leave this meter out of the column `meters`",
			"customer %s has a subscription that charges for %s, but all of its tenants are marked as free (paying = false), "+
				"so %s units aren't billed", u.Customer, u.Meter, units.Thousands(fmt.Sprint(u.Amount)))
		p.Subject = problem.Subject{Lane: lane, Meter: u.Meter, Tenant: u.Tenant, Customer: u.Customer}
		p.Amount = u.Amount.String()
	}
	return err
}
