package rabbitmq

import (
	"context"
	"errors"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/exporter/internal/verdict"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// rules classify every response. THE ORDER MATTERS: the first rule that covers the response decides, and the last one covers
// all.
var rules = verdict.Table[response]{
	// No queue has the item.
	{"the lane doesn't allow the kind", failed(errUnlisted),
		exporter.Quarantined, exporter.NotCalled, machine.Counted, route.CodeUnlisted},
	{"the message is larger than RabbitMQ's max_message_size", func(r *response) bool { return r.refused && tooLarge(r.err) },
		exporter.Rejected, exporter.Healthy, machine.Counted, "too_large"},
	{"the user may not use the item's routing key", func(r *response) bool { return r.refused && r.own && forbiddenKey(r.err) },
		exporter.Quarantined, exporter.Healthy, machine.Counted, codeForbidden},
	{"the order_key can't be a routing key", failed(errLongKey),
		exporter.Quarantined, exporter.NotCalled, machine.Counted, "order_key_too_long"},
	{"the routing key is one of the server's own", failed(errReservedKey),
		exporter.Quarantined, exporter.NotCalled, machine.Counted, "order_key_reserved"},
	{"weir cancelled the attempt before sending", unsent(failed(context.Canceled)),
		exporter.Retry, exporter.NotCalled, machine.Unsent, "cancelled"},
	{"RabbitMQ's memory or disk is full", unsent(failed(errBlocked)),
		exporter.Retry, exporter.Unreachable, machine.Unsent, "blocked"},
	{"user, password, virtual host or permission refused", unsent(closed(amqp.AccessRefused, amqp.NotAllowed)),
		exporter.Retry, exporter.Unauthorized, machine.Unsent, "access_refused"},
	{"no such exchange", unsent(closed(amqp.NotFound)),
		exporter.Retry, exporter.Unreachable, machine.Unsent, "no_exchange"},
	{"not sent, because weir couldn't connect", unsent(verdict.Always[response]),
		exporter.Retry, exporter.Unreachable, machine.Unsent, "unreachable"},

	// The server confirms a message that it has returned, too: it is done with it.
	{"no queue is bound to the exchange for the item's routing key: bind one", func(r *response) bool { return r.returned && r.own },
		exporter.Quarantined, exporter.Healthy, machine.Counted, "no_route"},
	{"no queue is bound to the exchange for routing_key: bind one", func(r *response) bool { return r.returned },
		exporter.Retry, exporter.Unreachable, machine.Waived, "no_route"},
	{"taken", func(r *response) bool { return r.ack },
		exporter.Accepted, exporter.Healthy, machine.Counted, ""},

	// The item may be in some queue.
	{"weir stopped waiting for the response", failed(context.Canceled),
		exporter.Retry, exporter.NotCalled, machine.Counted, "cancelled"},
	{"RabbitMQ didn't confirm the message in time", failed(context.DeadlineExceeded),
		exporter.Retry, exporter.Unreachable, machine.Counted, "timeout"},
	{"the channel or connection closed before RabbitMQ confirmed the message", func(r *response) bool { return r.err != nil },
		exporter.Retry, exporter.Unreachable, machine.Counted, "closed"},
	{"a queue refused the message, perhaps because it is full. Other queues may have stored the message", verdict.Always[response],
		exporter.Retry, exporter.Unreachable, machine.Counted, codeNack},
}

const (
	codeNack      = "nack"
	codeForbidden = "key_forbidden"
)

func failed(with error) func(*response) bool {
	return func(r *response) bool { return errors.Is(r.err, with) }
}

// closed covers what the server ended with one of these codes. If it only hangs up after the login, the client takes that for
// AccessRefused.
func closed(codes ...int) func(*response) bool {
	return func(r *response) bool {
		return slices.ContainsFunc(codes, func(code int) bool { return hasCode(r.err, code) })
	}
}

func unsent(covers func(*response) bool) func(*response) bool {
	return func(r *response) bool { return !r.sent && covers(r) }
}

// classify returns the outcome that a response means.
func classify(r response) exporter.Outcome {
	o := verdict.Mendable(rules.Of(r))
	if o.Kind != exporter.Accepted && r.err != nil {
		o.Detail = sanitize.Answer(r.err.Error())
	}
	return o
}

// outcome returns what a response means for an item of the lane.
func (s *Settings) outcome(item *machine.Item, r response) exporter.Outcome {
	if r.problem != nil {
		return r.problem.Outcome(item)
	}
	o := classify(r)
	switch {
	case o.Code == route.CodeUnlisted:
		return route.Unlisted(item)
	case o.Code == codeForbidden:
		return route.Hold(item, o.Health, o.Code, "weir's RabbitMQ user isn't allowed to publish with the item's routing key: "+
			"add the key to the user's topic permissions")
	case o.Kind == exporter.Quarantined && r.returned:
		return route.Hold(item, o.Health, o.Code, o.Detail)
	case o.Code == codeNack:
		if o = o.ForRoom(item, s.Repeat); s.route().Varies() {
			o.Health = exporter.Busy // the queues of other kinds may have room
		}
	}
	return r.content.QuarantineTooLarge(o.OrUncertain(item, s.Repeat))
}

// Codes implements exporter.Coded.
func (*Exporter) Codes() []string { return rules.Codes(envelope.Codes()...) }
