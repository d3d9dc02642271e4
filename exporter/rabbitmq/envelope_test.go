package rabbitmq_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter/internal/envelope/envelopetest"
	"github.com/weir-relay/weir/internal/lab/rabbit"
	"github.com/weir-relay/weir/machine"
)

func envelopes(t *testing.T, n *rabbit.Node) {
	messages := n.Bind(t, "envelopes", amqp.ExchangeFanout, "")
	s := settings(n.Address, "envelopes")
	s.MessageSettings = envelopetest.Settings()
	e := connect(t, s)
	envelopetest.Run(t, envelopetest.Destination{
		Exporter: e,
		Read: func(item *machine.Item) ([]byte, func(string) string) {
			m := <-messages
			if m.MessageId != item.Identifier() {
				t.Fatalf("got %+v", m)
			}
			return m.Body, func(name string) string {
				value, _ := m.Headers[name].(string)
				return value
			}
		},
		Refused: map[string]string{
			envelopetest.WithHeader("CC", "x"):                                "header_reserved",
			envelopetest.WithHeader("reply_to", "amq.rabbitmq.reply-to"):      "header_invalid",
			envelopetest.WithHeader("Content-Type", strings.Repeat("x", 256)): "header_invalid",
			envelopetest.WithHeader("Note", strings.Repeat("x", 128<<10)):     "headers_too_large",
			envelopetest.OfSize(rabbit.MaxMessage + 1):                        "too_large",
		},
	})

	const properties = `{"weir_body": "x", "weir_content_type": "a", "weir_headers":
		{"Content-Encoding": "b", "correlation_id": "c", "Reply-To": "d", "type": "e", "app-id": "f"}}`
	largest := envelopetest.WithHeader("Note", strings.Repeat("x", 100<<10-100))
	expect(t, e, []machine.Item{envelopetest.Item(properties), envelopetest.Item(largest)}, accepted, accepted)
	if m := <-messages; m.ContentType+m.ContentEncoding+m.CorrelationId+m.ReplyTo+m.Type+m.AppId != "abcdef" {
		t.Errorf("got %+v", m)
	}
	if m := <-messages; m.ContentType != "application/octet-stream" {
		t.Errorf("got the content type %q", m.ContentType)
	}
}
