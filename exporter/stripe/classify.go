package stripe

import (
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/machine"
)

// rule says what a class of Stripe's responses means for an item.
type rule struct {
	name   string
	covers func(*response) bool
	kind   exporter.Kind
	health exporter.Health
	cost   machine.Cost
	code   string // the outcome's code; "" means Stripe's own code, or else http_ and the status
	wait   wait
	next   generation
}

// wait is the least delay before a retry, if the response has no Retry-After.
type wait uint8

const (
	backoff   wait = iota // the retry policy's backoff
	slowDown              // Config.RateLimitDelay
	clockSkew             // a minute, so that Stripe's clock can reach the event's timestamp
)

// Most refusals of the v1 API have no error code, so they are recognised by their message. These texts are known to
// come from the real Stripe; each comment gives the source.
const (
	textDuplicate = "already exists with identifier" // langfuse/langfuse#16292 on GitHub, from production
	textTooOld    = "more than 35 days in past"      // the-answerai/theanswer#624 on GitHub
	textDigits    = "can have at most"               // Stripe's changelog of 2026-04-22, on validating meter event values
	textNoMeter   = "No active meter found"          // quoted in two public repositories
	textTooNew    = "cannot be in future"            // quoted in one public repository, for a customer on a test clock
)

// These texts are guesses. Each comment says what happens if Stripe's real wording differs.
const (
	// The refusal is then recognised by the event's timestamp: see datedAhead.
	guessTooNew = "5 minutes in the future"
	// Stripe uses these words at other endpoints. Otherwise the item is still quarantined, with Stripe's message.
	guessNoCustomer = "No such customer"
	// The item is still quarantined. The case is rare, since admitCancel checks the event's age first.
	guessCancelTooLate = "24 hours"
	// The item is still quarantined.
	guessNoOriginal = "No event"
	// The item is then quarantined, or uncertain if it had an earlier attempt. The pattern is narrow, since a match
	// counts as accepted: a message that an invoice has "already been finalized" must not match.
	guessCancelled = `(?i)already (been )?cancell?ed`
)

// rules classify every response. THE ORDER MATTERS: the first rule that matches decides, and the last one matches
// everything. Responses that don't come from Stripe itself, such as a proxy's, are handled before Stripe's refusals.
//
// Within the horizon, which is the deduplication window, a resend is safe whatever became of the earlier attempt, since
// it carries the same identifier. So a response that leaves the outcome unknown is a retry here, and package machine
// makes the item uncertain once the horizon has passed.
//
// The health Unreachable counts towards opening the lane's circuit breaker, so it is never used for a response that may
// concern only one item. If a proxy or firewall may have refused the item's text or size, the health is Blocked.
var rules = []rule{
	// No response.
	{"given up before sending", func(a *response) bool { return !a.sent && a.cancelled },
		exporter.Retry, exporter.NotCalled, machine.Unsent, "cancelled", backoff, unchanged},
	{"never sent: no name, no route, no handshake, no time", func(a *response) bool { return !a.sent },
		exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable", backoff, unchanged},
	{"given up after sending", func(a *response) bool { return a.cancelled && !a.read() },
		exporter.Retry, exporter.NotCalled, machine.Waived, "cancelled", backoff, same},
	{"no response in time", func(a *response) bool { return a.timedOut && !a.read() },
		exporter.Retry, exporter.Unreachable, machine.Counted, "timeout", backoff, same},
	{"connection lost without a response", func(a *response) bool { return a.status == 0 },
		exporter.Retry, exporter.Unreachable, machine.Counted, "connection_lost", backoff, same},

	// Accepted by Stripe.
	{"created", func(a *response) bool { return a.taken },
		exporter.Accepted, exporter.Healthy, machine.Counted, "created", backoff, fresh},
	{"taken earlier", duplicate, // a duplicate is a success
		exporter.Accepted, exporter.Healthy, machine.Counted, exporter.Duplicate, backoff, fresh},
	{"cancelled earlier", cancelled,
		exporter.Accepted, exporter.Healthy, machine.Counted, "cancelled_earlier", backoff, fresh},
	{"a page or a redirect instead of a response", isPageOrRedirect,
		exporter.Retry, exporter.Blocked, machine.Counted, "unreadable", backoff, same},
	{"unreadable success: the next attempt shows whether it is one",
		func(a *response) bool { return a.status < 400 },
		exporter.Retry, exporter.Unreachable, machine.Counted, "unreadable", backoff, same},

	// Failures of Stripe as a whole, or of a proxy or gateway in front of it.
	{"too many requests, but not Stripe's error",
		func(a *response) bool { return a.status == http.StatusTooManyRequests && a.refusal == nil },
		exporter.Retry, exporter.RateLimited, machine.Waived, "", slowDown, unchanged},
	{"a proxy or firewall refuses the content", func(a *response) bool { return a.refusal == nil && a.status < 500 },
		exporter.Retry, exporter.Blocked, machine.Counted, "", backoff, same},
	{"not Stripe's error: trouble of a gateway, or a truncated body", func(a *response) bool { return a.refusal == nil },
		exporter.Retry, exporter.Unreachable, machine.Counted, "", backoff, same},
	{"Stripe's trouble", func(a *response) bool { return a.status >= 500 || a.refusal.kind == "api_error" },
		exporter.Retry, exporter.Unreachable, machine.Counted, "", backoff, fresh},
	{"the key may not cancel: that takes a permission of its own", cancelForbidden,
		exporter.Retry, exporter.NotCalled, machine.Unsent, "", slowDown, unchanged},
	{"credentials refused", unauthorized,
		exporter.Retry, exporter.Unauthorized, machine.Unsent, "", backoff, unchanged},
	{"no such endpoint: the URL is wrong",
		func(a *response) bool {
			return a.status == http.StatusNotFound && (a.code() == "" || a.kind == streaming)
		},
		exporter.Retry, exporter.Unreachable, machine.Unsent, "", backoff, unchanged},

	// Try again later. Stripe sends a 429 before it does or stores anything, and a 409 while it works on another
	// attempt.
	{"this customer's meter is busy", func(a *response) bool { return a.status == http.StatusTooManyRequests && perObject(a) },
		exporter.Retry, exporter.Busy, machine.Unsent, "", backoff, unchanged},
	{"too many cancellations: they have a limit of their own",
		func(a *response) bool { return a.status == http.StatusTooManyRequests && a.kind == cancelling },
		exporter.Retry, exporter.Healthy, machine.Unsent, "", slowDown, unchanged},
	{"too many requests", func(a *response) bool { return a.status == http.StatusTooManyRequests },
		exporter.Retry, exporter.RateLimited, machine.Unsent, "", slowDown, unchanged},
	{"another attempt is in flight", func(a *response) bool { return a.status == http.StatusConflict },
		exporter.Retry, exporter.Busy, machine.Waived, "", backoff, unchanged},
	{"Idempotency-Key used for something else", func(a *response) bool { return a.refusal.kind == "idempotency_error" },
		exporter.Retry, exporter.Healthy, machine.Counted, "", backoff, fresh},

	{"not a status of Stripe's refusals: something in front of it may have timed out",
		func(a *response) bool { return !refuses(a.status) },
		exporter.Retry, exporter.Healthy, machine.Counted, "", backoff, same},

	// Refused for a known reason.
	{"too early by Stripe's clock", tooNew,
		exporter.Retry, exporter.Healthy, machine.Counted, "timestamp_in_future", clockSkew, fresh},
	{"too late", refused(textTooOld, "timestamp_too_far_in_past"),
		exporter.Rejected, exporter.Healthy, machine.Counted, "timestamp_too_far_in_past", backoff, fresh},
	{"too many digits", refused(textDigits, "meter_event_value_too_many_digits"),
		exporter.Rejected, exporter.Healthy, machine.Counted, "invalid_value", backoff, fresh},
	{"not a value", refused("", "meter_event_invalid_value", "payload_invalid_value"),
		exporter.Rejected, exporter.Healthy, machine.Counted, "invalid_value", backoff, fresh},
	{"no active meter: create or reactivate it, and requeue", refused(textNoMeter, "no_meter", "archived_meter"),
		exporter.Quarantined, exporter.Healthy, machine.Counted, "meter_inactive", backoff, fresh},
	{"no such customer: create it, and requeue", refused(guessNoCustomer, "meter_event_customer_not_found"),
		exporter.Quarantined, exporter.Healthy, machine.Counted, codeNoSuchCustomer, backoff, fresh},
	{"the meter reads another key for the customer: correct Config.Meters, and requeue",
		refused("", "meter_event_no_customer_defined", "payload_no_customer_defined"),
		exporter.Quarantined, exporter.Healthy, machine.Counted, "no_customer", backoff, fresh},
	{"the meter reads another key for the value: correct Config.Meters, and requeue",
		refused("", "meter_event_value_not_found", "payload_no_value_defined"),
		exporter.Quarantined, exporter.Healthy, machine.Counted, "no_value", backoff, fresh},
	{"received too long ago to be cancelled", cancels(guessCancelTooLate),
		exporter.Quarantined, exporter.Healthy, machine.Counted, "adjustment_window", backoff, fresh},
	{"no such event to cancel: it may not have been processed yet", cancels(guessNoOriginal),
		exporter.Quarantined, exporter.Healthy, machine.Counted, "original_not_found", backoff, fresh},

	// Refused for an unknown reason. The event wasn't billed, so nothing is lost if the item waits for an operator.
	{"refused, and dated after Stripe's clock", (*response).datedAhead,
		exporter.Retry, exporter.Healthy, machine.Unsent, "timestamp_in_future", clockSkew, fresh},
	{"refused, but Stripe advises a retry", func(a *response) bool { yes, _ := a.retryAdvised(); return yes },
		exporter.Retry, exporter.Healthy, machine.Counted, "", backoff, fresh},
	{"refused", func(*response) bool { return true },
		exporter.Quarantined, exporter.Healthy, machine.Counted, "", backoff, fresh},
}

// isPageOrRedirect reports whether the response is a redirect, or a success status whose body isn't JSON, such as an
// HTML page. Firewalls report blocked calls like that, whatever the status.
func isPageOrRedirect(a *response) bool { return a.status < 400 && (a.status >= 300 || a.prose) }

// refuses reports whether, by Stripe's documentation, the status means that Stripe has examined the request and not
// carried it out. 424 isn't among them: it means that a service behind Stripe has failed, perhaps after a part of the
// work was done.
func refuses(status int) bool {
	return slices.Contains([]int{http.StatusBadRequest, http.StatusPaymentRequired, http.StatusNotFound}, status)
}

// duplicate reports whether Stripe says that it already has our event. That only proves that an event with this
// identifier exists, not that its content is the same. But an item's payload never changes.
//
// The v1 API responds with a 400 without a code, and the message "An event already exists with identifier weir_…." So
// the message must match, and contain our identifier. The v2 API has a code, but its message names no identifier. The
// code is enough there, since this rule only applies to a request with a single identifier.
func duplicate(a *response) bool {
	return a.status == http.StatusBadRequest && a.kind != cancelling && a.identifier != "" &&
		(a.code() == "duplicate_meter_event" || a.says(textDuplicate) && a.says(a.identifier))
}

// cancelled reports whether Stripe says that the event was cancelled before, by an earlier attempt or by somebody else.
// Stripe documents no response to a second cancellation.
func cancelled(a *response) bool {
	return a.kind == cancelling && a.status == http.StatusBadRequest && a.refusal != nil && alreadyCancelled.MatchString(a.refusal.message)
}

var alreadyCancelled = regexp.MustCompile(guessCancelled)

// tooNew reports whether Stripe says that the event's timestamp is in the future.
func tooNew(a *response) bool {
	return a.code() == "timestamp_in_future" || a.says(textTooNew) || a.says(guessTooNew)
}

// cancels returns a condition for refusals of a cancellation whose message contains text.
func cancels(text string) func(*response) bool {
	return func(a *response) bool { return a.kind == cancelling && a.says(text) }
}

// unauthorized reports whether Stripe refuses the API key or its account, so that no item can be sent.
func unauthorized(a *response) bool {
	return a.status == http.StatusUnauthorized || a.status == http.StatusForbidden || accountRefused(a)
}

// cancelForbidden reports whether the API key lacks the permission to cancel, although it may still send events. Such a
// response neither pauses the lane nor ends a pause.
func cancelForbidden(a *response) bool {
	return a.kind == cancelling && a.status == http.StatusForbidden && !accountRefused(a)
}

// accountRefused reports whether the error code means that Stripe would refuse every request with this API key.
func accountRefused(a *response) bool {
	return slices.Contains([]string{
		"account_invalid", "api_key_expired", "livemode_mismatch", "platform_account_required",
		"platform_api_key_expired", "secret_key_required", "testmode_charges_only", "tls_version_unsupported",
	}, a.code())
}

// perObject reports whether a 429 concerns one object, rather than the account's overall traffic. An event may be
// refused with endpoint-concurrency while another event for the same customer and meter is in flight.
func perObject(a *response) bool {
	concurrent := a.kind == reporting && a.limited() == "endpoint-concurrency"
	return a.code() == "lock_timeout" || a.limited() == "resource-specific" || concurrent
}

// refused returns a condition for refusals whose message contains text, or that have one of the codes. An empty text
// matches no message. The codes are those that error reports and the v2 API use for the same refusal, in case v1 starts
// to use them too.
func refused(text string, codes ...string) func(*response) bool {
	return func(a *response) bool { return text != "" && a.says(text) || slices.Contains(codes, a.code()) }
}

// classify returns the outcome that a response means for its item. It also returns the matching rule, which says which
// Idempotency-Key the next attempt gets.
func (e *Exporter) classify(a *response) (exporter.Outcome, *rule) {
	i := slices.IndexFunc(rules, func(r rule) bool { return r.covers(a) })
	r := &rules[i]
	o := exporter.Outcome{Kind: r.kind, Health: r.health, Code: r.code}
	if r.kind == exporter.Accepted {
		o.Ref = a.requestID()
		return o, r
	}
	if o.Code == "" {
		o.Code = sanitize.Slug(a.code())
	}
	if o.Code == "" {
		o.Code = "http_" + strconv.Itoa(a.status)
	}
	o.Detail = a.detail()
	if r.kind == exporter.Retry {
		o.Cost, o.After = r.cost, e.after(a, r.wait)
	}
	if r.health == exporter.RateLimited {
		// All says that the limit applies to all customers. A 429 from a proxy, rather than from Stripe, may concern
		// one customer if it has a Retry-After; without one, it is assumed to concern all.
		o.Pause = transmit.RetryAfter(a.header)
		o.All = a.refusal == nil && o.Pause == 0 || a.limited() != "" || a.kind == streaming
	}
	return o, r
}

// after returns the least delay before the next attempt, 0 for the policy's backoff. Retry-After is respected, with
// jitter on top, so that not all items that got the same one come back in the same second.
func (e *Exporter) after(a *response, w wait) time.Duration {
	least := time.Duration(0)
	switch w {
	case slowDown:
		least = e.cfg.RateLimitDelay
	case clockSkew:
		least = time.Minute
	case backoff:
		if _, no := a.retryAdvised(); no && a.status >= 500 {
			least = e.cfg.RateLimitDelay
		}
	}
	if asked := transmit.RetryAfter(a.header); asked > 0 {
		least = asked
	}
	return machine.Jitter(least)
}
