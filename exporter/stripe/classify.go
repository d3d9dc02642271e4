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
	code   string // "": Stripe's own code, or else http_ and the status
	wait   wait
	next   generation
}

// wait is the least delay before a retry, if the response has no Retry-After.
type wait uint8

const (
	backoff   wait = iota // the policy's
	slowDown              // Config.RateLimitDelay
	clockSkew             // a minute: until Stripe's clock has reached the usage's time
)

// Most refusals of v1 have no code, so their texts decide. These were seen from the real Stripe.
const (
	textDuplicate = "already exists with identifier" // langfuse/langfuse#16292 on GitHub, from production
	textTooOld    = "more than 35 days in past"      // the-answerai/theanswer#624 on GitHub
	textDigits    = "can have at most"               // Stripe's changelog of 2026-04-22, on validating meter event values
	textNoMeter   = "No active meter found"          // quoted in two public repositories
	textTooNew    = "cannot be in future"            // quoted in one public repository, for a customer on a test clock
)

// These texts are guessed. Each comment says what happens if Stripe's real words are others.
const (
	// The event's own timestamp decides: see datedAhead.
	guessTooNew = "5 minutes in the future"
	// Stripe says so at other endpoints. The item is quarantined all the same, with Stripe's words.
	guessNoCustomer = "No such customer"
	// admitCancel has compared the event's age with the window. The item is quarantined all the same.
	guessCancelTooLate = "24 hours"
	// The item is quarantined all the same.
	guessNoOriginal = "No event"
	// The item is quarantined, or uncertain after an earlier attempt. The pattern is narrow, since it accepts the item: an
	// invoice that has "already been finalized" must not match.
	guessCancelled = `(?i)already (been )?cancell?ed`
)

// rules classify every response. THE ORDER MATTERS: the first rule that covers the response decides, and the last one
// covers all. Responses that aren't Stripe's own come before all refusals.
//
// Within the machine's horizon a resend is safe whatever became of the attempt, since it carries the same identifier.
// So a response that leaves the outcome open is a retry here, and the machine makes it uncertain at the horizon.
// Unreachable counts towards the lane's breaker, so no response that may be about one item has it. If something in
// front of Stripe may dislike the item's text or size, that is Blocked.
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

	// Taken.
	{"created", func(a *response) bool { return a.taken },
		exporter.Accepted, exporter.Healthy, machine.Counted, "created", backoff, fresh},
	{"taken earlier", duplicate, // a duplicate is a success
		exporter.Accepted, exporter.Healthy, machine.Counted, exporter.Duplicate, backoff, fresh},
	{"cancelled earlier", cancelled,
		exporter.Accepted, exporter.Healthy, machine.Counted, "cancelled_earlier", backoff, fresh},
	{"a page or a redirect instead of a response", page,
		exporter.Retry, exporter.Blocked, machine.Counted, "unreadable", backoff, same},
	{"unreadable success: the next attempt shows whether it is one",
		func(a *response) bool { return a.status < 400 },
		exporter.Retry, exporter.Unreachable, machine.Counted, "unreadable", backoff, same},

	// Trouble of Stripe as a whole, or of something in front of it.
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

	// Not now. Stripe sends a 429 before it does or stores anything, and a 409 while it works on another attempt.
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

	// Refused for any other. It wasn't billed, so nothing is lost if it waits for a person.
	{"refused, and dated after Stripe's clock", (*response).datedAhead, // if that wasn't the reason, a later refusal shows it
		exporter.Retry, exporter.Healthy, machine.Unsent, "timestamp_in_future", clockSkew, fresh},
	{"refused, but Stripe advises a retry", func(a *response) bool { yes, _ := a.retryAdvised(); return yes },
		exporter.Retry, exporter.Healthy, machine.Counted, "", backoff, fresh},
	{"refused", func(*response) bool { return true },
		exporter.Quarantined, exporter.Healthy, machine.Counted, "", backoff, fresh},
}

// page reports whether the response is a page for people, or a redirect. Firewalls report blocked calls like that, with
// any status.
func page(a *response) bool { return a.status < 400 && (a.status >= 300 || a.prose) }

// refuses reports whether Stripe documents the status for a request that it has examined and not taken. A 424, a
// failure behind Stripe, leaves open what happened before it.
func refuses(status int) bool {
	return slices.Contains([]int{http.StatusBadRequest, http.StatusPaymentRequired, http.StatusNotFound}, status)
}

// duplicate reports whether Stripe says that it has our event already. That proves that an event with this identifier
// exists, not that it is equal; but an item's payload never changes.
//
// Stripe's v1 responds with a 400 without a code, and the message "An event already exists with identifier weir_…." So
// the text decides, with our own identifier in it. v2 has a code, and its message names no identifier; the code is
// enough, since a request carries one identifier.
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

// tooNew reports whether Stripe says that the event's time hasn't come.
func tooNew(a *response) bool {
	return a.code() == "timestamp_in_future" || a.says(textTooNew) || a.says(guessTooNew)
}

// cancels returns a condition for refusals of a cancellation whose message contains text.
func cancels(text string) func(*response) bool {
	return func(a *response) bool { return a.kind == cancelling && a.says(text) }
}

// unauthorized reports whether Stripe refuses the key or its account: then no item can be sent.
func unauthorized(a *response) bool {
	return a.status == http.StatusUnauthorized || a.status == http.StatusForbidden || accountRefused(a)
}

// cancelForbidden reports whether Stripe refuses a cancellation to a key that may still send events. That neither
// pauses the lane, nor ends its pause.
func cancelForbidden(a *response) bool {
	return a.kind == cancelling && a.status == http.StatusForbidden && !accountRefused(a)
}

// accountRefused reports whether the code of a refusal says that it holds for every request with the key.
func accountRefused(a *response) bool {
	return slices.Contains([]string{
		"account_invalid", "api_key_expired", "livemode_mismatch", "platform_account_required",
		"platform_api_key_expired", "secret_key_required", "testmode_charges_only", "tls_version_unsupported",
	}, a.code())
}

// perObject reports whether a 429 is about one object rather than the account's traffic. An event may get
// endpoint-concurrency while another for its customer and meter is in flight.
func perObject(a *response) bool {
	concurrent := a.kind == reporting && a.limited() == "endpoint-concurrency"
	return a.code() == "lock_timeout" || a.limited() == "resource-specific" || concurrent
}

// refused returns a condition for refusals whose message contains text, or that have one of the codes. The text ""
// matches none. The codes are those of error reports and v2, which mean the same, in case v1 starts to use them.
func refused(text string, codes ...string) func(*response) bool {
	return func(a *response) bool { return text != "" && a.says(text) || slices.Contains(codes, a.code()) }
}

// classify returns what a response means for its item, and the rule, which decides about the next Idempotency-Key.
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
		// A limit that isn't Stripe's may be for one customer, if it says how long to wait; otherwise it is taken to be
		// for all.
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
