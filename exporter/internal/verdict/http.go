package verdict

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/machine"
)

// HTTP is the table of a destination that answers with a status. A rule without a code has http_ and the status.
type HTTP = Table[transmit.Response]

// NoResponse covers all requests that have got none.
var NoResponse = HTTP{
	{"weir cancelled the attempt before sending",
		func(a *transmit.Response) bool { return !a.Sent && errors.Is(a.Err, context.Canceled) },
		exporter.Retry, exporter.NotCalled, machine.Unsent, "cancelled"},
	{"not sent, because weir couldn't connect", func(a *transmit.Response) bool { return !a.Sent },
		exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable"},
	{"weir stopped waiting for the response", func(a *transmit.Response) bool { return errors.Is(a.Err, context.Canceled) },
		exporter.Retry, exporter.NotCalled, machine.Counted, "cancelled"},
	{"no response in time", func(a *transmit.Response) bool { return errors.Is(a.Err, context.DeadlineExceeded) },
		exporter.Retry, exporter.Unreachable, machine.Counted, "timeout"},
	{"connection lost without a response", Status(0),
		exporter.Retry, exporter.Unreachable, machine.Counted, "connection_lost"},
}

// Status covers the responses with one of the statuses.
func Status(statuses ...int) func(*transmit.Response) bool {
	return func(a *transmit.Response) bool { return slices.Contains(statuses, a.Status) }
}

// OfHTTP returns the outcome of a response. slowDown is the wait after a rate limit that names none.
func OfHTTP(rules HTTP, a transmit.Response, slowDown time.Duration) exporter.Outcome {
	o := rules.Of(a)
	o.Code = cmp.Or(o.Code, fmt.Sprintf("http_%d", a.Status))
	switch {
	case a.Err != nil:
		o.Detail = sanitize.Answer(a.Err.Error())
	case o.Kind != exporter.Accepted && len(bytes.TrimSpace(a.Body)) > 0:
		o.Detail = sanitize.Answer(o.Detail + ": " + string(a.Body))
	}
	switch {
	case o.Health == exporter.RateLimited:
		o.Pause = transmit.RetryAfter(a.Header)
		o.After = machine.Jitter(cmp.Or(o.Pause, slowDown))
	case o.Kind == exporter.Retry:
		o.After = machine.Jitter(transmit.RetryAfter(a.Header))
	}
	return o
}
