package webhook

import (
	"errors"
	"net/http"
	"slices"
	"strconv"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/verdict"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/machine"
)

// rules classify every response. THE ORDER MATTERS: the first rule that covers the response decides, and the last one covers
// all.
//
// Receivers use statuses as they like. So none of these rules rejects an item, and nothing is lost while a receiver is
// being deployed. Only the statuses of Settings.RejectStatuses do.
var rules = slices.Concat(verdict.HTTP{
	{"the receiver's address isn't allowed",
		func(a *transmit.Response) bool { return !a.Sent && errors.As(a.Err, new(*addressError)) },
		exporter.Retry, exporter.Unauthorized, machine.Unsent, "address_not_allowed"},
}, verdict.NoResponse, verdict.HTTP{
	{"taken", func(a *transmit.Response) bool { return a.Status >= 200 && a.Status < 300 },
		exporter.Accepted, exporter.Healthy, machine.Counted, ""},

	// Not now.
	{"too many requests", verdict.Status(http.StatusTooManyRequests),
		exporter.Retry, exporter.RateLimited, machine.Waived, ""},
	{"the receiver asks weir to retry later", func(a *transmit.Response) bool {
		return (a.Status == http.StatusServiceUnavailable || a.Status == http.StatusLocked) && transmit.RetryAfter(a.Header) > 0
	}, exporter.Retry, exporter.RateLimited, machine.Waived, ""},
	{"the receiver reports a conflict, and may still be processing an earlier attempt", verdict.Status(http.StatusConflict),
		exporter.Retry, exporter.Busy, machine.Counted, ""},

	// The lane's trouble.
	{"the receiver refused the lane's secret or token", verdict.Status(http.StatusUnauthorized, http.StatusForbidden),
		exporter.Retry, exporter.Unauthorized, machine.Waived, ""},
	{"the proxy asks for a login", verdict.Status(http.StatusProxyAuthRequired),
		exporter.Retry, exporter.Unauthorized, machine.Waived, ""},
	{"the endpoint is gone: correct the lane's url", verdict.Status(http.StatusGone),
		exporter.Retry, exporter.Unauthorized, machine.Waived, ""},
	{"the receiver redirects", func(a *transmit.Response) bool { return isRedirect(a.Status) },
		exporter.Retry, exporter.Unauthorized, machine.Waived, "redirected"},

	{"the receiver or its proxy returned an error", verdict.Always[transmit.Response],
		exporter.Retry, exporter.Unreachable, machine.Counted, ""},
})

// rejection takes the place of rules for a status that rejects.
var rejection = verdict.HTTP{
	{"the receiver refused this message", verdict.Always[transmit.Response],
		exporter.Rejected, exporter.Healthy, machine.Counted, ""},
}

// classify returns the outcome that a response means.
func (e *Exporter) classify(a transmit.Response) exporter.Outcome {
	if slices.Contains(e.settings.rejections(), strconv.Itoa(a.Status)) {
		o := verdict.OfHTTP(rejection, a, 0)
		o.Mendable = !e.settings.choosesRejections()
		return o
	}
	return verdict.OfHTTP(rules, a, e.settings.RateLimitDelay)
}

// Codes implements exporter.Coded.
func (e *Exporter) Codes() []string {
	return rules.Codes(envelope.Codes("payload_invalid")...)
}
