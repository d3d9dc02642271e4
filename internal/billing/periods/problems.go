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
		Title: "Billing periods may not be read"})
	Failing = topic.Declare(problem.Kind{Code: "periods.failing", Severity: problem.Ticket,
		Title: "Billing periods aren't learnt"})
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
		found := cases.Add(NotReceived, "run a relay for database "+s.From+", and let it reach this one; until then, usage is billed by the periods that are known",
			"lane %s has got no billing periods from database %s for %s", s.Lane, s.From, units.Age(age))
		if age <= max(unlearntFor, 3*s.Every) {
			found.Set(problem.Warning)
		}
	case s.Denied != "":
		cases.Add(Denied, MendDenied, "lane %s learns no billing periods: %s", s.Lane, s.Denied)
	case s.Error != "":
		age := s.Now.Sub(s.Failing)
		found := cases.Add(Failing, "check the lane's key and the provider's status page; meanwhile, usage is billed by the periods that are known",
			"lane %s has learnt no billing periods for %s: %s", s.Lane, units.Age(age), s.Error)
		found.Lane = s.Lane
		if age <= unlearntFor {
			found.Set(problem.Warning)
		}
	case s.Blind != "":
		cases.Add(NoEvents, "let the key read events", "lane %s learns periods, but not when a price has changed: %s", s.Lane, s.Blind)
	}
	for _, why := range s.Behind {
		cases.Add(NotPassedOn, "check that the relays can connect and write to that database; each round tries again", "lane %s couldn't pass on billing periods to %s", s.Lane, why)
	}
	for _, c := range s.Conflicts {
		mend := "the customer has two items on this meter with different periods: remove one"
		if c.ByHand {
			mend = "delete that row of weir.edges, unless the subscription will change then"
		}
		found := cases.Add(Conflicting, mend, "%s of %s will be billed twice in the period of %s: another period begins at %s",
			c.Meter, c.Tenant, c.Subscription, c.Edge.UTC().Format(time.RFC3339))
		found.Subject = problem.Subject{Meter: c.Meter, Tenant: c.Tenant}
	}
}
