package outbox

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"unicode/utf8"
)

// Envelope is an Item.Payload that gives a message its own headers and an exact body. It is for webhook, Kafka, NATS,
// RabbitMQ and SQS lanes that have the setting "envelopes". The relay quarantines an item whose headers or body its
// destination can't carry: see docs/destinations/messages.md.
type Envelope struct {
	// Headers are sent besides weir's own and the lane's. Names and values are UTF-8 without line breaks.
	Headers map[string]string
	// ContentType is the body's media type, such as "application/x-protobuf". With "", the lane chooses it.
	ContentType string
	// Body arrives byte for byte; nil is an empty body. It is stored in Base64, so just under 768 KiB fit.
	Body []byte
}

// MarshalJSON returns the payload.
func (e Envelope) MarshalJSON() ([]byte, error) {
	for name, value := range e.Headers {
		if !utf8.ValidString(value) { // encoding/json would silently replace the invalid bytes
			return nil, fmt.Errorf("the header %q isn't UTF-8: encode its value", name)
		}
	}
	return json.Marshal(struct {
		Headers     map[string]string `json:"weir_headers,omitempty"`
		ContentType string            `json:"weir_content_type,omitempty"`
		Body        string            `json:"weir_body_base64"`
	}{Headers: e.Headers, ContentType: e.ContentType, Body: base64.StdEncoding.EncodeToString(e.Body)})
}
