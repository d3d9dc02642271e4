package exporter

// MessageSettings are the settings that webhook, Kafka, NATS, RabbitMQ and SQS lanes share.
type MessageSettings struct {
	// Whether a payload may be an envelope: a JSON object that sets its message's own headers, content type and exact
	// body. See docs/destinations/messages.md. Other payloads are sent as they are. false: items with an envelope are
	// quarantined (set aside unsent).
	Envelopes bool `yaml:"envelopes"`
	// Headers for every message. Write each on its own line, as Name: value.
	Headers string `yaml:"headers" form:"headers"`
	// Secret headers for every message, such as an API key. weir never shows them. Write each on its own line, as Name:
	// value.
	SecretHeaders Secret `yaml:"secret_headers" form:"headers"`
}
