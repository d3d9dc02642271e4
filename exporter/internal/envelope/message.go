package envelope

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter"
)

// Header is a header of a message. Its name keeps the case in which it was written.
type Header struct{ Name, Value string }

// ContentType is the name of the header with the content type.
const ContentType = "content-type"

// Is reports whether the header has a name, in any case.
func (h Header) Is(name string) bool { return strings.EqualFold(h.Name, name) }

// Message is what a lane sends for an item, without weir's own headers.
type Message struct {
	Body      []byte   // not nil if it is empty, since Kafka takes nil for a deletion
	Headers   []Header // the envelope's and the lane's, with the content type if either gives one
	Enveloped bool     // the payload is an envelope
	Exact     bool     // the body was given as text or bytes, so it must not be encoded anew
}

// ContentType returns the content type, for destinations whose messages always have one.
func (m *Message) ContentType() string {
	if i := index(m.Headers, ContentType); i >= 0 {
		return m.Headers[i].Value
	}
	if !m.Exact || json.Valid(m.Body) {
		return "application/json"
	}
	return "application/octet-stream"
}

// QuarantineTooLarge returns the outcome of the message. It quarantines an envelope that was rejected for its size, which
// often only the destination can judge. codes are the destination's own names for CodeTooLarge.
//
// Call it after Outcome.OrUncertain.
func (m *Message) QuarantineTooLarge(o exporter.Outcome, codes ...string) exporter.Outcome {
	tooLarge := o.Code == CodeTooLarge || slices.Contains(codes, o.Code)
	if m.Enveloped && o.Kind == exporter.Rejected && tooLarge {
		o.Kind = exporter.Quarantined
		o.Code = CodeTooLarge
	}
	return o
}

// index returns the place of the header with a name, or -1.
func index(headers []Header, name string) int {
	return slices.IndexFunc(headers, func(h Header) bool { return h.Is(name) })
}
