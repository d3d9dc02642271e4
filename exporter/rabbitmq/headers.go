package rabbitmq

import (
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter/internal/envelope"
)

var headerRules = envelope.Rules{
	Destination: "RabbitMQ",
	Reserved: []string{
		"cc", "bcc", "x-delay", // they change how the message is routed
		"x-death", "x-first-death-*", "x-last-death-*", "x-delivery-count", "x-acquired-count", "x-received-from", "x-stream-offset",
	},
	MaxBytes: 100 << 10, // they must fit into one frame, by default of 128 KiB, or the server ends the connection
	Flaw:     propertyFlaw,
}

// messages returns what makes the lane's messages.
func (s *Settings) messages() envelope.Lane {
	return envelope.Lane{Settings: s.MessageSettings, Rules: headerRules}
}

// property returns the property of a message that a header sets too, or nil. Consumers of AMQP look for these there.
func property(p *amqp.Publishing, header string) *string {
	switch strings.ReplaceAll(strings.ToLower(header), "_", "-") {
	case "content-encoding":
		return &p.ContentEncoding
	case "correlation-id":
		return &p.CorrelationId
	case "reply-to":
		return &p.ReplyTo
	case "type":
		return &p.Type
	case "app-id":
		return &p.AppId
	}
	return nil
}

// propertyFlaw returns why a header can't set its property, or "".
func propertyFlaw(h envelope.Header) string {
	var p amqp.Publishing
	field := property(&p, h.Name)
	switch {
	case (field != nil || h.Is(envelope.ContentType)) && len(h.Value) > maxShort:
		return "sets a property of AMQP, which has at most 255 bytes: shorten it"
	case field == &p.ReplyTo && h.Value == "amq.rabbitmq.reply-to": // the server would close the channel
		return "asks for a direct reply, which weir can't receive: name a queue"
	}
	return ""
}
