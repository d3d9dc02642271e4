package webhook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/machine"
)

// rule says what a class of responses means.
type rule struct {
	name   string
	covers func(*transmit.Response) bool
	kind   exporter.Kind
	health exporter.Health
	cost   machine.Cost
	code   string // "": http_ and the status
}

// rules classify every response. THE ORDER MATTERS: the first rule that covers the response decides, and the last one covers
// all.
//
// Receivers use statuses as they like. A response refuses an item only if its status speaks of this one body. One that may be
// the fault of the URL, of the credentials or of every request is a retry: the breaker pauses the lane, and nothing is lost
// while a receiver is being deployed.
var rules = []rule{
	// No response.
	{"the address isn't allowed: see networks", func(a *transmit.Response) bool { return !a.Sent && errors.As(a.Err, new(*addressError)) },
		exporter.Retry, exporter.Unauthorized, machine.Unsent, "address_not_allowed"},
	{"given up before sending", func(a *transmit.Response) bool { return !a.Sent && errors.Is(a.Err, context.Canceled) },
		exporter.Retry, exporter.NotCalled, machine.Unsent, "cancelled"},
	{"never sent: no name, no route, no handshake, no time", func(a *transmit.Response) bool { return !a.Sent },
		exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable"},
	{"given up after sending", func(a *transmit.Response) bool { return a.Status == 0 && errors.Is(a.Err, context.Canceled) },
		exporter.Retry, exporter.NotCalled, machine.Counted, "cancelled"},
	{"no response in time", func(a *transmit.Response) bool { return a.Status == 0 && errors.Is(a.Err, context.DeadlineExceeded) },
		exporter.Retry, exporter.Unreachable, machine.Counted, "timeout"},
	{"connection lost without a response", func(a *transmit.Response) bool { return a.Status == 0 },
		exporter.Retry, exporter.Unreachable, machine.Counted, "connection_lost"},

	{"taken", func(a *transmit.Response) bool { return a.Status >= 200 && a.Status < 300 },
		exporter.Accepted, exporter.Healthy, machine.Counted, ""},

	// Not now.
	{"too many requests", status(http.StatusTooManyRequests),
		exporter.Retry, exporter.RateLimited, machine.Waived, ""},
	{"not now, and it says when", func(a *transmit.Response) bool {
		return (a.Status == http.StatusServiceUnavailable || a.Status == http.StatusLocked) && transmit.RetryAfter(a.Header) > 0
	}, exporter.Retry, exporter.RateLimited, machine.Waived, ""},
	{"taken earlier, or still being processed: the next attempt shows which", status(http.StatusConflict),
		exporter.Retry, exporter.Busy, machine.Counted, ""},

	// The lane's trouble.
	{"secret or token refused", status(http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired),
		exporter.Retry, exporter.Unauthorized, machine.Waived, ""},
	{"the endpoint is gone, or elsewhere: correct url", func(a *transmit.Response) bool {
		return a.Status == http.StatusGone || a.Status >= 300 && a.Status < 400
	}, exporter.Retry, exporter.Unauthorized, machine.Waived, ""},

	{"this body is refused", status(http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity),
		exporter.Rejected, exporter.Healthy, machine.Counted, ""},
	{"trouble of the receiver, or of something in front of it", func(*transmit.Response) bool { return true },
		exporter.Retry, exporter.Unreachable, machine.Counted, ""},
}

func status(any ...int) func(*transmit.Response) bool {
	return func(a *transmit.Response) bool { return slices.Contains(any, a.Status) }
}

// classify returns the outcome that a response means.
func (e *Exporter) classify(a transmit.Response) exporter.Outcome {
	r := &rules[slices.IndexFunc(rules, func(r rule) bool { return r.covers(&a) })]
	o := exporter.Outcome{Kind: r.kind, Health: r.health, Cost: r.cost, Code: r.code}
	if o.Code == "" {
		o.Code = fmt.Sprintf("http_%d", a.Status)
	}
	switch {
	case o.Kind == exporter.Accepted:
		return o
	case a.Err != nil:
		o.Detail = sanitize.Detail(a.Err.Error())
	default:
		o.Detail = sanitize.Detail(r.name + ": " + string(a.Body))
	}
	if o.Kind == exporter.Retry && a.Status > 0 {
		asked := transmit.RetryAfter(a.Header)
		o.After = machine.Jitter(asked)
		if o.Health == exporter.RateLimited {
			o.Pause, o.All = asked, true
			o.After = machine.Jitter(cmp.Or(asked, e.settings.RateLimitDelay))
		}
	}
	return o
}

// Codes implements exporter.Coded.
func (e *Exporter) Codes() []string {
	all := []string{"payload_invalid", "too_large", "settings"}
	for _, r := range rules {
		if r.code != "" {
			all = append(all, r.code)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
