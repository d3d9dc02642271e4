package rabbitmq

import (
	"context"
	"errors"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// response is what the server said of an item, or why it said nothing.
type response struct {
	err      error // why there is no confirm
	sent     bool  // the item may have left
	ack      bool  // the confirm is positive
	returned bool  // the message reached no queue
	own      bool  // the routing key is the item's, not the lane's
}

// open reports whether the item may have left, and nobody knows what became of it.
func (r response) open() bool { return r.sent && r.err != nil }

// errLongKey means that an item's order_key can't be a routing key.
var errLongKey = errors.New("the order_key is longer than 255 bytes, so it can't be the routing key")

// errReservedKey means that the server would take the routing key for the address of one of its clients.
var errReservedKey = errors.New("the routing key begins with amq.rabbitmq.reply-to, which the server keeps for itself")

// message returns an item's message, which is the same in every attempt.
func message(item *machine.Item) amqp.Publishing {
	headers := amqp.Table{}
	for name, value := range exporter.Headers(item) {
		headers[name] = value
	}
	return amqp.Publishing{
		MessageId: item.Identifier(), Headers: headers, ContentType: "application/json", DeliveryMode: amqp.Persistent, Body: item.Payload,
	}
}

// publish sends items, and waits until the server has answered for all, the connection has ended, or ctx has.
func (l *link) publish(ctx context.Context, s *Settings, items []machine.Item) []response {
	responses := make([]response, len(items))
	confirms := make([]*amqp.DeferredConfirmation, len(items))
	done := l.until(ctx)
	for i := range items {
		r, key := &responses[i], s.RoutingKey
		if key == "" {
			r.own, key = true, items[i].OrderKey
		}
		if len(key) > maxShort {
			r.err = errLongKey // the client would end the connection
			continue
		}
		if strings.HasPrefix(key, "amq.rabbitmq.reply-to") {
			r.err = errReservedKey // the server would end the connection
			continue
		}
		confirms[i], r.err = l.channel.PublishWithDeferredConfirm(s.Exchange, key, true, false, message(&items[i]))
		r.sent = !errors.Is(r.err, amqp.ErrClosed) // it had ended before
	}
	done()
	for i, confirm := range confirms {
		if confirm == nil {
			continue
		}
		_, err := confirm.WaitContext(ctx)
		if responses[i].ack = confirm.Acked(); !responses[i].ack {
			responses[i].err = err
		}
	}
	l.explain(ctx, items, responses)
	return responses
}

// explain adds which messages were returned, and why others have no confirm.
func (l *link) explain(ctx context.Context, items []machine.Item, responses []response) {
	returned := map[string]bool{}
	for len(l.returns) > 0 {
		returned[(<-l.returns).MessageId] = true
	}
	var reason error
	if l.channel.IsClosed() {
		reason = amqp.ErrClosed
		if e := <-l.closes; e != nil {
			reason = e
		}
	}
	for i := range responses {
		r := &responses[i]
		r.returned = returned[items[i].Identifier()]
		switch {
		case r.ack || errors.Is(r.err, errLongKey) || errors.Is(r.err, errReservedKey):
		case ctx.Err() != nil:
			r.err = ctx.Err()
		case reason != nil:
			r.err = reason
		}
	}
}
