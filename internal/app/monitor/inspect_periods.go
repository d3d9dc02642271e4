package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/count/periods"
	"github.com/weir-relay/weir/internal/engine/verify/payers"
)

// unlearntFor is how long learning may fail before a period may have begun unseen.
const unlearntFor = time.Hour

// checkPeriods looks for billing periods that aren't learnt, or disagree with the subscriptions.
func checkPeriods(ctx context.Context, in *Inspection) error {
	states, err := periods.States(ctx, in.DB)
	for _, s := range states {
		switch age := s.Unheard(); {
		case age > 0:
			found := in.Add(periods.NotReceived, "run a relay for database "+s.From+", and let it reach this one; until then, usage is billed by the periods that are known",
				"lane %s has got no billing periods from database %s for %s", s.Lane, s.From, units.Age(age))
			if age <= max(unlearntFor, 3*s.Every) {
				found.Set(problem.Warning)
			}
		case s.Denied != "":
			in.Add(periods.Denied, periods.MendDenied, "lane %s learns no billing periods: %s", s.Lane, s.Denied)
		case s.Error != "":
			age := s.Now.Sub(s.Failing)
			found := in.Add(periods.Failing, "check the lane's key and the provider's status page; meanwhile, usage is billed by the periods that are known",
				"lane %s has learnt no billing periods for %s: %s", s.Lane, units.Age(age), s.Error)
			found.Lane = s.Lane
			if age <= unlearntFor {
				found.Set(problem.Warning)
			}
		case s.Blind != "":
			in.Add(periods.NoEvents, "let the key read events", "lane %s learns periods, but not when a price has changed: %s", s.Lane, s.Blind)
		}
		if err := in.addAll(payers.Forgotten(ctx, in.DB, s)); err != nil {
			return err
		}
		if err := in.addAll(payers.Unpriced(ctx, in.DB, s.Lane)); err != nil {
			return err
		}
		if err := in.addAll(payers.Doubled(ctx, in.DB, s)); err != nil {
			return err
		}
		if err := in.addAll(payers.Replaced(s), nil); err != nil {
			return err
		}
		if err := checkUnclaimed(ctx, in, s.Lane); err != nil {
			return err
		}
		for _, why := range s.Behind {
			in.Add(periods.NotPassedOn, "check that the relays can connect and write to that database; each round tries again", "lane %s couldn't pass on billing periods to %s", s.Lane, why)
		}
		for _, c := range s.Conflicts {
			mend := "the customer has two items on this meter with different periods: remove one"
			if c.ByHand {
				mend = "delete that row of weir.edges, unless the subscription will change then"
			}
			found := in.Add(periods.Conflicting, mend, "%s of %s will be billed twice in the period of %s: another period begins at %s",
				c.Meter, c.Tenant, c.Subscription, c.Edge.UTC().Format(time.RFC3339))
			found.Subject = problem.Subject{Meter: c.Meter, Tenant: c.Tenant}
		}
	}
	return err
}

// checkPayersWithoutCustomer looks for tenants that are said to pay, and are free for lack of a customer.
func checkPayersWithoutCustomer(ctx context.Context, in *Inspection) error {
	var lanes []string
	for _, m := range in.Settings.Usage.Meters {
		lanes = append(lanes, m.Lane)
	}
	return in.addAll(payers.WithoutCustomer(ctx, in.DB, lanes))
}

// checkUnclaimed looks for subscribers whose tenants are all free, although their usage would cost money.
func checkUnclaimed(ctx context.Context, in *Inspection, lane string) error {
	found, err := ledger.Part{DB: in.DB, Lane: lane}.Unclaimed(ctx)
	for _, u := range found {
		p := in.Add(payers.NotPaying,
			"set paying to true, and weir sends the usage since the subscription began; if paying was turned off "+
				"during the subscription, bill by hand only what `weir explain` still shows as free after that, unless somebody has billed it; if the usage is meant to be free, cancel the "+
				"subscription, or set paying to NULL and leave the meter out of the column meters",
			"customer %s has a subscription that charges for %s, but paying is false for all of its tenants, "+
				"so %s of it isn't billed", u.Customer, u.Meter, u.Amount)
		p.Subject = problem.Subject{Lane: lane, Meter: u.Meter, Tenant: u.Tenant, Customer: u.Customer}
		p.Amount = u.Amount.String()
	}
	return err
}
