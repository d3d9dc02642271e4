package metronome

import (
	"net/http"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/verdict"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/machine"
)

// rules classify every response. THE ORDER MATTERS: the first rule that covers the response decides, and the last one covers
// all. A response is about the whole call: Rejected holds for an item only if it was alone in it.
var rules = slices.Concat(verdict.NoResponse, verdict.HTTP{
	// The lane's trouble.
	{"too many requests", verdict.Status(http.StatusTooManyRequests),
		exporter.Retry, exporter.RateLimited, machine.Waived, ""},
	{"Metronome refused the lane's token", verdict.Status(http.StatusUnauthorized, http.StatusForbidden),
		exporter.Retry, exporter.Unauthorized, machine.Unsent, ""},
	{"a web page answered instead of Metronome's API: check the lane's url, and any proxy",
		func(a *transmit.Response) bool { return len(a.Body) > 0 && isPage(a.Header) },
		exporter.Retry, exporter.Unreachable, machine.Counted, ""},

	{"stored, now or earlier", verdict.Status(http.StatusOK),
		exporter.Accepted, exporter.Healthy, machine.Counted, ""},
	{"Metronome refused the event",
		verdict.Status(http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity),
		exporter.Rejected, exporter.Healthy, machine.Counted, ""},
	{"Metronome or a proxy returned an error", verdict.Always[transmit.Response],
		exporter.Retry, exporter.Unreachable, machine.Counted, ""},
})

func isPage(h http.Header) bool { return strings.HasPrefix(h.Get("Content-Type"), "text/html") }

// classify returns the outcome that a response means.
func (e *Exporter) classify(a transmit.Response) exporter.Outcome {
	return verdict.OfHTTP(rules, a, e.settings.RateLimitDelay)
}

// Codes implements exporter.Coded.
func (e *Exporter) Codes() []string {
	return rules.Codes(
		"account_mismatch", "attribution_unresolved", "cancel_unsupported", "dimensions_invalid", "invalid_value", wrongFormula, "mode_mismatch",
		"no_customer", "no_meter", "no_timestamp", "no_value", "original_ineligible", "original_unchecked", "payload_invalid", "timestamp_window",
		"two_subscriptions", "max_value", "max_value_unread",
	)
}
