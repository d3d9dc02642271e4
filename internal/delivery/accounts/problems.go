// Package accounts has the problems that destinations share: those of their accounts, keys and meters.
package accounts

import "github.com/weir-relay/weir/internal/delivery/problem"

var topic = problem.Topic{Check: "accounts"}

// The problems of destinations.
var (
	Broker = topic.Declare(problem.Kind{Code: "account.broker", Severity: problem.Warning,
		Title: "A broker wouldn't take items"})
	SecretFile = topic.Declare(problem.Kind{Code: "account.secret_file", Severity: problem.Ticket,
		Title: "A new secret can't be used"})
	CancellationForbidden = topic.Declare(problem.Kind{Code: "account.cancellation_forbidden", Severity: problem.Ticket,
		Title: "Stripe refuses cancellations"})
	CombinationsUnrecorded = problem.Bills.Declare(problem.Kind{Code: "combinations.unrecorded", Severity: problem.Ticket,
		Title: "Items wait for their dimensions to be recorded"})
)

// What an inspection of a billing provider's account finds: see Issue.
var (
	CredentialsRefused = topic.Declare(problem.Kind{Code: "account.credentials_refused", Severity: problem.Ticket,
		Title: "The provider refuses the API key"})
	_ = topic.Declare(problem.Kind{Code: "account.stream_refused", Severity: problem.Ticket,
		Title: "Stripe refuses access to its meter event stream"})
	_ = topic.Declare(problem.Kind{Code: "account.account_unknown", Severity: problem.Warning,
		Title: "The API key's account is unknown"})
	_ = topic.Declare(problem.Kind{Code: "account.account_mismatch", Severity: problem.Ticket,
		Title: "The API key belongs to another account"})
	_ = topic.Declare(problem.Kind{Code: "account.livemode_mismatch", Severity: problem.Ticket,
		Title: "A meter's mode (test or live) isn't the API key's"})
	MetersUnreadable = topic.Declare(problem.Kind{Code: "account.meters_unreadable", Severity: problem.Warning,
		Title: "The provider's meters aren't checked"})
	_ = topic.Declare(problem.Kind{Code: "account.no_meters", Severity: problem.Ticket,
		Title: "The account has no meters"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_unknown", Severity: problem.Ticket,
		Title: "The provider lacks a meter"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_inactive", Severity: problem.Ticket,
		Title: "A meter is deactivated"})
	WrongFormula = topic.Declare(problem.Kind{Code: "account.meter_formula", Severity: problem.Ticket,
		Title: "A meter's formula would bill raw usage wrongly"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_counts", Severity: problem.Ticket,
		Title: "A meter counts events, and ignores their values"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_keys", Severity: problem.Ticket,
		Title: "A meter expects other payload keys"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_preaggregated", Severity: problem.Ticket,
		Title: "A meter counts only the latest event"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_shared", Severity: problem.Ticket,
		Title: "Several meters feed one that bills the latest value"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_filters", Severity: problem.Ticket,
		Title: "A metric's filters drop usage"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_sql", Severity: problem.Warning,
		Title: "A metric can't be checked"})
	_ = topic.Declare(problem.Kind{Code: "account.meter_other", Severity: problem.Warning,
		Title: "Another metric reads the same events"})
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
