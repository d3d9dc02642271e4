package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/exporter/internal/verdict"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// response is what became of one attempt.
type response struct {
	sent bool              // the message may have left
	ack  *jetstream.PubAck // nil with an error
	err  error
}

// rules classify every response. THE ORDER MATTERS: the first rule that covers the response decides, and the last one covers
// all.
var rules = verdict.Table[response]{
	{"stored", func(r *response) bool { return r.err == nil && !r.ack.Duplicate },
		exporter.Accepted, exporter.Healthy, machine.Counted, ""},
	{"stored by an earlier attempt", func(r *response) bool { return r.err == nil },
		exporter.Accepted, exporter.Healthy, machine.Counted, exporter.Duplicate},

	// Never sent, or taken by no stream.
	{"weir cancelled the attempt before sending", func(r *response) bool { return !r.sent && errors.Is(r.err, context.Canceled) },
		exporter.Retry, exporter.NotCalled, machine.Unsent, "cancelled"},
	{"the message is larger than the whole stream", is(errNeverFits),
		exporter.Rejected, exporter.Healthy, machine.Counted, "too_large"},
	{"the stream could store an item twice", func(r *response) bool { return errors.As(r.err, new(*unfitError)) },
		exporter.Retry, exporter.Unauthorized, machine.Unsent, "stream_unfit"},
	{"the server refuses the credentials", func(r *response) bool { return !r.sent && refused(r) },
		exporter.Retry, exporter.Unauthorized, machine.Unsent, "unauthorized"},
	{"no connection, or no such stream", func(r *response) bool { return !r.sent },
		exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable"},
	{"no stream takes the subject now", is(jetstream.ErrNoStreamResponse),
		exporter.Retry, exporter.Unreachable, machine.Unsent, "no_stream"},

	// This message.
	{"the message is larger than the server or the stream allows",
		func(r *response) bool { return errors.Is(r.err, nats.ErrMaxPayload) || api(10054, 10097)(r) },
		exporter.Rejected, exporter.Healthy, machine.Counted, "too_large"},
	{"an earlier attempt is still being stored", api(10158),
		exporter.Retry, exporter.Busy, machine.Counted, "in_process"},
	{"the stream is full for this subject", subjectFull,
		exporter.Retry, exporter.Busy, machine.Waived, "full"},

	// The lane's trouble.
	{"the stream or the server is full", api(10077, 10167, 10002, 10023, 10028, 10047),
		exporter.Retry, exporter.RateLimited, machine.Waived, "full"},
	{"the subject belongs to another stream, or the stream is sealed: correct nats.stream or nats.subject", api(10060, 10109),
		exporter.Retry, exporter.Unauthorized, machine.Waived, "wrong_stream"},
	{"weir's NATS user isn't allowed to publish", refused,
		exporter.Retry, exporter.Unauthorized, machine.Waived, "unauthorized"},

	// Perhaps stored.
	{"weir stopped waiting for the response", is(context.Canceled),
		exporter.Retry, exporter.NotCalled, machine.Counted, "cancelled"},
	{"no response in time", is(context.DeadlineExceeded),
		exporter.Retry, exporter.Unreachable, machine.Counted, "timeout"},
	{"the connection was lost, or weir didn't understand the response", verdict.Always[response],
		exporter.Retry, exporter.Unreachable, machine.Counted, "no_acknowledgement"},
}

func is(target error) func(*response) bool {
	return func(r *response) bool { return errors.Is(r.err, target) }
}

// api covers responses of JetStream with one of its error codes.
func api(codes ...jetstream.ErrorCode) func(*response) bool {
	return func(r *response) bool {
		var found *jetstream.APIError
		return errors.As(r.err, &found) && slices.Contains(codes, found.ErrorCode)
	}
}

// subjectFull covers the limit of one subject. Only the text tells it from those of the whole stream.
func subjectFull(r *response) bool {
	return api(10077)(r) && strings.Contains(r.err.Error(), "maximum messages per subject exceeded")
}

// refused covers what the server says of credentials and permissions.
func refused(r *response) bool {
	return slices.ContainsFunc([]error{
		nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired, nats.ErrPermissionViolation,
	}, func(target error) bool { return errors.Is(r.err, target) })
}

// classify returns the outcome that a response means. A refusal becomes uncertain if an earlier attempt may have been stored.
func classify(item *machine.Item, r response) exporter.Outcome {
	o := verdict.Mendable(rules.Of(r))
	if r.err == nil {
		o.Ref = fmt.Sprintf("%s/%d", r.ack.Stream, r.ack.Sequence)
		return o
	}
	if subjectFull(&r) {
		o = o.ForRoom(item, true)
	}
	o.Detail = sanitize.Answer(o.Detail + ": " + r.err.Error())
	return o.OrUncertain(item, true)
}

// The codes of items whose own subjects can't be used.
const (
	codeNotTaken  = "no_subject"
	codeForbidden = "subject_forbidden"
)

// Codes implements exporter.Coded.
func (e *Exporter) Codes() []string {
	return rules.Codes(envelope.Codes(route.CodeUnlisted, codeNotTaken, codeForbidden)...)
}
