package periods

import (
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

var topic = problem.Topic{Check: "periods"}

// The problems of billing periods.
var (
	NotReceived = topic.Declare(problem.Kind{Code: "periods.not_received", Severity: problem.Ticket,
		Title: "A database gets no billing periods"})
	NotPassedOn = topic.Declare(problem.Kind{Code: "periods.not_passed_on", Severity: problem.Warning,
		Title: "Billing periods aren't passed on"})
	Denied = topic.Declare(problem.Kind{Code: "periods.denied", Severity: problem.Note,
		Title: "No permission to read billing periods"})
	Failing = topic.Declare(problem.Kind{Code: "periods.failing", Severity: problem.Ticket,
		Title: "Billing periods can't be read"})
	NoEvents = topic.Declare(problem.Kind{Code: "periods.no_events", Severity: problem.Note,
		Title: "Changes of prices go unseen"})
	Conflicting = topic.Declare(problem.Kind{Code: "periods.conflict", Severity: problem.Ticket,
		Title: "Usage will be billed twice in a period"})
	UpkeepFails = topic.Declare(problem.Kind{Code: "periods.upkeep", Severity: problem.Ticket,
		Title: "Billing periods aren't kept up to date"})
)

// unlearntFor is how long learning may fail before a period may have begun unseen.
const unlearntFor = time.Hour

// Report adds what keeps the lane from learning billing periods, and those that disagree with the subscriptions.
func (s State) Report(cases *problem.Found) {
	switch age := s.Unheard(); {
	case age > 0:
		found := cases.Add(NotReceived,
			"run a relay for database "+s.From+", and make sure that it can connect to this database. Until then, "+
				"weir bills by the billing periods that it already knows",
			"lane %s gets its customers' billing periods from database %s, but has received none for %s",
			s.Lane, s.From, units.Age(age))
		if age <= max(unlearntFor, 3*s.Every) {
			found.Set(problem.Warning)
		}
	case s.Denied != "":
		cases.Add(Denied, MendDenied, "lane %s can't read its customers' billing periods from the provider: %s", s.Lane, s.Denied)
	case s.Error != "":
		age := s.Now.Sub(s.Failing)
		found := cases.Add(Failing,
			"check the lane's API key and the provider's status page. Meanwhile, weir bills by the billing periods that it "+
				"already knows",
			"lane %s has been unable to read billing periods from the provider for %s: %s", s.Lane, units.Age(age), s.Error)
		found.Lane = s.Lane
		if age <= unlearntFor {
			found.Set(problem.Warning)
		}
	case s.Blind != "":
		cases.Add(NoEvents, "give the lane's API key the permission to read events",
			"lane %s can read billing periods, but can't see when a subscription's price has changed: %s", s.Lane, s.Blind)
	}
	for _, why := range s.Behind {
		cases.Add(NotPassedOn, "check that the relays can connect and write to that database; they try again by themselves",
			"lane %s couldn't pass on billing periods to %s", s.Lane, why)
	}
	for _, c := range s.Conflicts {
		mend := "the customer has two subscription items on this meter, with different billing periods: remove one of them"
		if c.ByHand {
			mend = "somebody has inserted that period's start into the table weir.edges. Unless the subscription really changes " +
				"then, delete the row that has this tenant in the column `tenant_key`, and that time in the column `at`"
		}
		found := cases.Add(Conflicting, mend,
			"the meter %s will be billed twice for tenant %s within one billing period of subscription %s, "+
				"because weir starts another period at %s",
			c.Meter, c.Tenant, c.Subscription, units.Time(c.Edge))
		found.Subject = problem.Subject{Meter: c.Meter, Tenant: c.Tenant}
	}
}
