package nats

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope/envelopetest"
	"github.com/weir-relay/weir/machine"
)

func TestEnvelopes(t *testing.T) {
	b := start(t, "")
	consumer, err := b.stream(t, nil).CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "reader", AckPolicy: jetstream.AckNonePolicy})
	if err != nil {
		t.Fatal(err)
	}
	s := b.settings()
	s.MessageSettings = envelopetest.Settings()
	e := connect(t, s)
	envelopetest.Run(t, envelopetest.Destination{
		Exporter: e,
		Read: func(item *machine.Item) ([]byte, func(string) string) {
			m, err := consumer.Next()
			if err != nil || m.Headers().Get(jetstream.MsgIDHeader) != item.Identifier() {
				t.Fatalf("got %v, %v", m, err)
			}
			return m.Data(), m.Headers().Get
		},
		Refused: map[string]string{
			envelopetest.WithHeader("nats-msg-id", "x"):                  "header_reserved",
			envelopetest.WithHeader("a:b", "x"):                          "header_invalid",
			envelopetest.WithHeader("Note", strings.Repeat("x", 64<<10)): "headers_too_large",
			envelopetest.OfSize(600 << 10):                               "too_large",
			`{"weir_body": "", "weir_headers": {"Status": "404"}}`:       "header_reserved",
		},
	})
	largest := envelopetest.Item(envelopetest.WithHeader("Note", strings.Repeat("x", headerRules.MaxBytes-100)))
	largest.SubjectRef = strings.Repeat("😀", 1024)
	if o := e.Deliver(t.Context(), []machine.Item{largest})[0]; o.Kind != exporter.Accepted {
		t.Errorf("the largest headers: got %+v", o)
	}
}
