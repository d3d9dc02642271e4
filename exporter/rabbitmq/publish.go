package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/machine"
)

// response is what the server said of an item, or why it said nothing.
type response struct {
	err      error // why there is no confirm
	sent     bool  // the item may have reached a queue
	ack      bool  // the confirm is positive
	returned bool  // the message reached no queue
	refused  bool  // err is the server's objection to this very message, which it has not routed
	own      bool  // the routing key is the item's, not the lane's

	content envelope.Message  // what was to be sent
	problem *envelope.Problem // or why the item has no message
}

// open reports whether the item may have left, and nobody knows what became of it.
func (r response) open() bool { return r.sent && r.err != nil }

var (
	// errLongKey means that an item's order_key can't be a routing key.
	errLongKey = errors.New("the order_key is longer than 255 bytes, so it can't be the routing key")
	// errReservedKey means that the server would take the routing key for the address of one of its clients.
	errReservedKey = errors.New("the routing key begins with amq.rabbitmq.reply-to, which the server keeps for itself")
	// errUnlisted means that the lane has no routing key for the item's kind.
	errUnlisted = errors.New("the lane doesn't allow the kind")
)

// routingKey returns that of an item.
func (s *Settings) routingKey(item *machine.Item) (string, error) {
	key, listed := s.route().Name(item)
	switch key = cmp.Or(key, item.OrderKey); {
	case !listed:
		return "", errUnlisted
	case len(key) > maxShort:
		return "", errLongKey // the client would end the connection
	case strings.HasPrefix(key, "amq.rabbitmq.reply-to"):
		return "", errReservedKey // the server would end the connection
	}
	return key, nil
}

// message returns an item's message, which is the same in every attempt.
func message(item *machine.Item, content *envelope.Message) amqp.Publishing {
	headers := amqp.Table{}
	for name, value := range exporter.Headers(item) {
		headers[name] = value
	}
	p := amqp.Publishing{
		MessageId: item.Identifier(), Headers: headers, ContentType: content.ContentType(), DeliveryMode: amqp.Persistent, Body: content.Body,
	}
	for _, h := range content.Headers {
		headers[h.Name] = h.Value
		if field := property(&p, h.Name); field != nil {
			*field = h.Value
		}
	}
	return p
}

// letter is an item on its way.
type letter struct {
	item *machine.Item
	key  string
	*response
}

// publish sends letters in their order, each once. One that the server may object to goes alone: an objection closes the
// channel, and would leave open what became of all others on it.
func (e *Exporter) publish(ctx context.Context, l *link, letters []letter) {
	for len(letters) > 0 {
		// There is no end to order keys, so they are trusted until the server has forbidden one, if it would say which, and
		// the letters before that one may be repeated.
		byKey := e.settings.RoutingKey != "" || !e.settings.Repeat || e.forbidsKeys.Load()
		n := slices.IndexFunc(letters, func(m letter) bool {
			return len(m.content.Body) > l.largest || !l.keys[m.key] && (byKey || len(l.keys) == 0 || !quotable(m.key))
		})
		if n < 0 {
			n = len(letters)
		}
		group := letters[:max(n, 1)]
		err := l.round(ctx, e.settings.Exchange, group)
		ignored := l.ignored(group, err)
		letters = letters[len(group)-len(ignored):]
		for _, m := range ignored {
			*m.response = response{own: m.own, content: m.content}
		}
		if forbiddenKey(err) {
			e.forbidsKeys.Store(true)
		}
		if m := group[0]; len(ignored) > 0 || m.refused && (tooLarge(err) || forbiddenKey(err) && m.own) {
			done := l.until(ctx)
			err = l.open()
			done()
		} else if err != nil && !m.refused {
			err = amqp.ErrClosed // the reason concerns other messages
		}
		if err = cmp.Or(ctx.Err(), err); err != nil {
			for _, m := range letters {
				m.err = err
			}
			return
		}
	}
}

// ignored returns the end of a group that the server hasn't routed, if it has closed the channel for a new routing key: the
// first letter with that key, and all behind it.
func (l *link) ignored(group []letter, closed error) []letter {
	first := slices.IndexFunc(group, func(m letter) bool { return forbids(closed, m.key) })
	if len(group) == 1 || first < 0 || l.keys[group[first].key] || slices.ContainsFunc(group[first:], func(m letter) bool { return m.ack || m.returned }) {
		return nil
	}
	return group[first:]
}

// round sends letters at once, and waits until the server has answered for all, the channel has closed, or ctx has ended.
// It returns why the channel can't be used any more.
func (l *link) round(ctx context.Context, exchange string, letters []letter) error {
	confirms := make([]*amqp.DeferredConfirmation, len(letters))
	done := l.until(ctx)
	for i, m := range letters {
		confirms[i], m.err = l.channel.PublishWithDeferredConfirm(exchange, m.key, true, false, message(m.item, &m.content))
		m.sent = !errors.Is(m.err, amqp.ErrClosed) // it had ended before
	}
	done()
	for i, m := range letters {
		if confirms[i] == nil {
			continue
		}
		_, err := confirms[i].WaitContext(ctx)
		if m.ack = confirms[i].Acked(); !m.ack {
			m.err = err
		}
	}
	return l.explain(ctx, letters)
}

// explain adds which messages were returned, and why others have no confirm.
func (l *link) explain(ctx context.Context, letters []letter) (broken error) {
	returned := map[string]bool{}
	for len(l.returns) > 0 {
		returned[(<-l.returns).MessageId] = true
	}
	reason := ctx.Err()
	if reason == nil && l.channel.IsClosed() {
		reason = amqp.ErrClosed
		if e := <-l.closes; e != nil {
			reason = e
		}
	}
	for _, m := range letters {
		m.returned = returned[m.item.Identifier()]
		if !m.ack && (m.sent || ctx.Err() != nil) {
			m.err = cmp.Or(reason, m.err)
		}
		if m.err == nil {
			l.passed(m.key, len(m.content.Body))
		} else if len(letters) == 1 && m.sent && objection(m.err) {
			m.sent, m.refused = false, true
		}
		broken = cmp.Or(broken, m.err)
	}
	return cmp.Or(reason, broken)
}
