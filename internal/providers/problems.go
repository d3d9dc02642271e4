// Package providers has the problems that destinations share. The packages below it talk to Stripe and Metronome.
package providers

import "github.com/weir-relay/weir/internal/core/problem"

var topic = problem.Topic{Check: "accounts"}

// The problems of destinations.
var (
	Broker = topic.Declare(problem.Kind{Code: "account.broker", Severity: problem.Warning,
		Title: "A broker wouldn't take items", Cause: "Its topic, stream, queue or permissions don't fit the lane."})
	SecretFile = topic.Declare(problem.Kind{Code: "account.secret_file", Severity: problem.Ticket,
		Title: "A new secret can't be used",
		Cause: "The secret's file has changed, and is empty, unreadable or invalid."})
	CancellationForbidden = topic.Declare(problem.Kind{Code: "account.cancellation_forbidden", Severity: problem.Ticket,
		Title: "Stripe refuses cancellations",
		Cause: "The key lacks the permission to write meter event adjustments."})
	CombinationsUnrecorded = problem.Bills.Declare(problem.Kind{Code: "combinations.unrecorded", Severity: problem.Ticket,
		Title: "Items wait for their dimensions to be recorded", Cause: "Relays can't write to weir.combinations."})
)

// What an inspection of a billing provider's account finds: see Issue.
var (
	CredentialsRefused = topic.Declare(problem.Kind{Code: "account.credentials_refused", Severity: problem.Ticket,
		Title: "The provider refuses the key", Cause: "It is wrong, revoked, or may not send events."})
	_ = topic.Declare(problem.Kind{Code: "account.stream_refused", Severity: problem.Ticket,
		Title: "Stripe refuses its event stream", Cause: "The key or the account may not use it."})
	_ = topic.Declare(problem.Kind{Code: "account.account_unknown", Severity: problem.Warning,
		Title: "The key's account is unknown", Cause: "The key may not read it."})
	_ = topic.Declare(problem.Kind{Code: "account.account_mismatch", Severity: problem.Ticket,
		Title: "The key is of another account", Cause: "The lane names an account to which its key doesn't belong."})
	_ = topic.Declare(problem.Kind{Code: "account.livemode_mismatch", Severity: problem.Ticket,
		Title: "A meter is of the other mode", Cause: "The lane's URL doesn't seem to lead to Stripe."})
	MetersUnreadable = topic.Declare(problem.Kind{Code: "account.meters_unreadable", Severity: problem.Warning,
		Title: "The provider's meters aren't checked", Cause: "The key may not read them."})
	_ = topic.Declare(problem.Kind{Code: "account.no_meters", Severity: problem.Ticket,
		Title: "The account has no meters", Cause: "None was created in the key's mode."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_unknown", Severity: problem.Ticket,
		Title: "The provider lacks a meter", Cause: "It was never created, or its name is misspelt."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_inactive", Severity: problem.Ticket,
		Title: "A meter is deactivated", Cause: "Somebody has deactivated or archived it at the provider."})
	WrongFormula = topic.Declare(problem.Kind{Code: "account.meter_formula", Severity: problem.Ticket,
		Title: "A meter would bill windows wrongly",
		Cause: "Its formula at the provider doesn't fit the aggregate."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_counts", Severity: problem.Ticket,
		Title: "A meter ignores values", Cause: "It counts each event as 1, and gets events with other values."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_keys", Severity: problem.Ticket,
		Title: "A meter reads other keys", Cause: "Its payload keys aren't those with which events are sent."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_preaggregated", Severity: problem.Ticket,
		Title: "A meter counts only the latest event", Cause: "It was created with an event_time_window."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_shared", Severity: problem.Ticket,
		Title: "Levels share a meter", Cause: "Two meters are sent as one event, and one of them is a level."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_filters", Severity: problem.Ticket,
		Title: "A metric's filters drop usage", Cause: "It asks for properties that some events lack."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_sql", Severity: problem.Warning,
		Title: "A metric can't be checked", Cause: "It is defined in SQL."})
	_ = topic.Declare(problem.Kind{Code: "account.meter_other", Severity: problem.Warning,
		Title: "Another metric reads the same events", Cause: "It would count them wrongly if a product billed it."})
)

// Issue returns the case of what an inspection has found, by the code that the provider's package gives it. Whether it
// is an error depends on how the lane uses the meter.
func Issue(code string, isError bool, meter, text, fix string) problem.Case {
	c := problem.Lookup("account."+code).New(fix, "%s", text)
	c.Meter = meter
	if isError {
		return c.As(problem.Ticket)
	}
	return c.As(problem.Warning)
}
