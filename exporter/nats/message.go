package nats

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/valid"
	"github.com/weir-relay/weir/machine"
)

// tenant stands for the item's tenant in the setting subject.
const tenant = "{tenant_key}"

// selects reports whether items select their subjects, by their kinds or their tenants.
func (s *Settings) selects() bool { return s.route().Varies() || strings.Contains(s.Subject, tenant) }

// validSubject reports whether every item's subject can be made of a setting. The server takes 4096 bytes, of which an escaped
// tenant needs up to 3060.
func validSubject(text string) bool {
	text = strings.Replace(text, tenant, "x", 1)
	for token := range strings.SplitSeq(text, ".") {
		if token == "" || !valid.Visible(token) || strings.ContainsAny(token, "*>{}") {
			return false
		}
	}
	return len(text) <= 255 && text[0] != '$' // those are the server's own
}

// special is what url.PathEscape leaves, but has a meaning in subjects.
var special = strings.NewReplacer(".", "%2E", "$", "%24")

// fill returns an item's subject, from its name in the route. In a tenant's name, what can't stand in a token is
// percent-encoded: acme.com is acme%2Ecom.
func fill(subject string, item *machine.Item) string {
	return strings.Replace(subject, tenant, special.Replace(url.PathEscape(item.TenantKey)), 1)
}

// content returns the body and the headers of an item's message, or why NATS can't carry them.
func (s *Settings) content(item *machine.Item) (envelope.Message, *envelope.Problem) {
	m, problem := s.messages().Message(item)
	if problem != nil {
		return m, problem
	}
	if len(m.Body) == 0 && slices.ContainsFunc(m.Headers, func(h envelope.Header) bool { return h.Is("status") }) {
		return m, envelope.Problemf(envelope.CodeHeaderReserved,
			`NATS clients mistake an empty message with the header "Status" for a message of the server: rename the header`)
	}
	return m, nil
}

// message returns an item's message, which is the same in every attempt.
func (s *Settings) message(subject string, item *machine.Item, content *envelope.Message) *nats.Msg {
	m := nats.NewMsg(fill(subject, item))
	m.Data = content.Body
	m.Header.Set(jetstream.MsgIDHeader, item.Identifier())
	m.Header.Set(jetstream.ExpectedStreamHeader, s.Stream)
	for name, value := range exporter.Headers(item) {
		m.Header.Set(name, value)
	}
	for _, h := range content.Headers {
		m.Header.Set(h.Name, h.Value)
	}
	return m
}

var errNeverFits = errors.New("the message exceeds the stream's max_bytes")

// overhead is how many bytes a stream counts for a message besides its subject, headers and data.
const overhead = 34

// neverFits reports whether even the empty stream has no room for a message. The server would only say that it is full.
func neverFits(m *nats.Msg, stream *jetstream.StreamInfo) bool {
	limit := stream.Config.MaxBytes
	return limit > 0 && int64(m.Size())+overhead > limit
}
