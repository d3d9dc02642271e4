package webhook

import (
	"net/http"

	"github.com/weir-relay/weir/exporter/internal/envelope"
)

// messages returns what makes the lane's messages.
func (s *Settings) messages() envelope.Lane {
	reserved := []string{
		"webhook-id", "webhook-timestamp", "webhook-signature",
		"host", "content-length", "transfer-encoding", "connection", "keep-alive", "te", "trailer", "upgrade", "expect",
		"http2-settings", "proxy-*",
	}
	if s.Token.IsSet() {
		reserved = append(reserved, "authorization")
	}
	switch s.Format {
	case CloudEvents:
		reserved = append(reserved, "ce-*", "content-encoding") // they would describe the event, not its data
	case CloudEventsBinary:
		reserved = append(reserved, "ce-specversion", "ce-id", "ce-source", "ce-type", "ce-subject", "ce-time",
			"ce-datacontenttype", "ce-partitionkey", "ce-traceparent")
	}
	return envelope.Lane{Settings: s.MessageSettings, Rules: envelope.Rules{
		Destination: "webhook",
		Reserved:    reserved,
		LaneOnly:    []string{"authorization", "user-agent"},
		MaxBytes:    8 << 10, // HTTP sets no limit, but common servers do
		Flaw:        envelope.HTTPFlaw,
	}}
}

// newHeader returns the headers of a message for its request.
func newHeader(m *envelope.Message) http.Header {
	header := http.Header{"Content-Type": {m.ContentType()}, "User-Agent": {"weir"}}
	for _, h := range m.Headers {
		if h.Is(envelope.ContentType) || h.Is("user-agent") {
			header.Set(h.Name, h.Value)
		} else {
			header[h.Name] = []string{h.Value} // Set would change the name's case
		}
	}
	return header
}
