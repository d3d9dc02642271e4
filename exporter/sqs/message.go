package sqs

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/valid"
	"github.com/weir-relay/weir/machine"
)

// The limits of SQS.
const (
	maxMessages = 10      // in a request
	maxBytes    = 1 << 20 // of a message with its attributes, and of all in a request
	maxGroup    = 128
)

// message is what is sent for an item, the same in every attempt.
type message struct {
	types.SendMessageBatchRequestEntry
	size      int // as SQS counts it
	enveloped bool
}

func (s *Settings) newMessage(item *machine.Item, content envelope.Message) message {
	m := message{enveloped: content.Enveloped}
	id := item.Identifier()
	m.Id = &id
	m.MessageBody = new(body(string(content.Body)))
	m.MessageAttributes, m.size = map[string]types.MessageAttributeValue{}, len(*m.MessageBody)
	m.set("weir-identifier", id)
	for name, value := range exporter.Headers(item) {
		if !s.OmitItemAttributes || name == "traceparent" {
			m.set(name, value)
		}
	}
	for _, h := range content.Headers {
		m.set(h.Name, h.Value)
	}
	if s.FIFO() {
		m.MessageDeduplicationId, m.MessageGroupId = &id, new(group(item))
	}
	return m
}

// set adds an attribute. It is binary if it has a character that SQS refuses in a text.
func (m *message) set(name, value string) {
	a := types.MessageAttributeValue{DataType: new("String"), StringValue: &value}
	if !utf8.ValidString(value) || strings.ContainsFunc(value, forbidden) {
		a = types.MessageAttributeValue{DataType: new("Binary"), BinaryValue: []byte(value)}
	}
	m.MessageAttributes[name] = a
	m.size += len(name) + len(*a.DataType) + len(value)
}

// forbidden reports whether SQS refuses a character. It takes those of XML.
func forbidden(r rune) bool {
	return r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == 0xFFFE || r == 0xFFFF
}

// body returns the same JSON value with escapes for the characters that SQS refuses. They can only stand in strings.
func body(payload string) string {
	if !strings.ContainsFunc(payload, forbidden) {
		return payload
	}
	var escaped strings.Builder
	for _, r := range payload {
		if forbidden(r) {
			fmt.Fprintf(&escaped, `\u%04x`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	return escaped.String()
}

// group returns an item's message group: its order key, or else its tenant; or the digest of one that SQS doesn't allow.
func group(item *machine.Item) string {
	key := cmp.Or(item.OrderKey, item.TenantKey)
	if key == "" || len(key) > maxGroup || !valid.Visible(key) {
		return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(key)))
	}
	return key
}
