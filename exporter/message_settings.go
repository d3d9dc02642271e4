package exporter

// MessageSettings are the settings that webhook, Kafka, NATS, RabbitMQ and SQS lanes share.
type MessageSettings struct {
	// Whether a payload may be an envelope, which gives its message its own headers, content type and exact body: see
	// docs/destinations/messages.md. Other payloads are sent as they are. false: envelopes are quarantined.
	Envelopes bool `yaml:"envelopes"`
	// Headers for every message: Name: value, each on a line.
	Headers string `yaml:"headers" form:"headers"`
	// Headers for every message that weir never shows, such as an API key: Name: value, each on a line.
	SecretHeaders Secret `yaml:"secret_headers" form:"headers"`
}
