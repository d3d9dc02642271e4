package sqs

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/weir-relay/weir/exporter/internal/envelope/envelopetest"
	"github.com/weir-relay/weir/machine"
)

func TestEnvelopes(t *testing.T) {
	e := connect(t, string(start(t, "usage")), "usage")
	e.settings.MessageSettings = envelopetest.Settings()
	c, err := e.connected(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	read := func(*machine.Item) ([]byte, func(string) string) {
		queue := e.address.url("usage")
		ask := &sqs.ReceiveMessageInput{QueueUrl: queue, MessageAttributeNames: []string{"All"}, MaxNumberOfMessages: 10}
		got, err := c.api.ReceiveMessage(t.Context(), ask, (&exchange{transport: c.transport}).use)
		if err != nil || len(got.Messages) != 1 || len(got.Messages[0].MessageAttributes) > 10 {
			t.Fatalf("got %+v, %v", got, err)
		}
		m := got.Messages[0]
		done := &sqs.DeleteMessageInput{QueueUrl: queue, ReceiptHandle: m.ReceiptHandle}
		if _, err := c.api.DeleteMessage(t.Context(), done, (&exchange{transport: c.transport}).use); err != nil {
			t.Fatal(err)
		}
		return []byte(*m.Body), func(name string) string { return aws.ToString(m.MessageAttributes[name].StringValue) }
	}
	envelopetest.Run(t, envelopetest.Destination{
		Exporter: e,
		Read:     read,
		TextOnly: true,
		Refused: map[string]string{
			envelopetest.WithHeader("AWS.trace", "x"):                      "header_reserved",
			envelopetest.WithHeader("a..b", "x"):                           "header_invalid",
			envelopetest.WithHeader("Note", ""):                            "header_invalid",
			envelopetest.OfSize(maxBytes - 100):                            "too_large",
			`{"weir_body": "\uffff"}`:                                      "body_unsupported",
			`{"weir_body": "x", "weir_headers": {"a": 1, "b": 2, "c": 3}}`: "headers_too_large",
		},
	})

	e.settings.OmitItemAttributes = true
	const six = `{"weir_body": "x", "weir_headers": {"a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "f": 6`
	items := newItems(six+"}}", six+`, "g": 7}}`)
	deliver(t, e, items, "accepted", "quarantined headers_too_large")
	if _, header := read(&items[0]); header("f") != "6" || header("weir-identifier") == "" || header("traceparent") == "" {
		t.Error("an attribute is missing")
	}
}
