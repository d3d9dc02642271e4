package webhook

import (
	"net/url"
	"regexp"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/valid"
	"github.com/weir-relay/weir/internal/base/setting"
)

// Type makes lanes of type webhook.
func Type() exporter.Type {
	return exporter.Type{Name: "webhook", Settings: func() exporter.Settings { return Defaults() }}
}

// Settings say where a lane's items go, and in which form.
type Settings struct {
	// Address to which items are sent, https://…. Required. weir shows and stores neither its path nor its query.
	URL string `yaml:"url" form:"secret_path"`
	// Signing secret, whsec_…, as in Standard Webhooks. Make one with echo whsec_$(openssl rand -base64 32). To rotate
	// it, add the new secret on a second line, so that weir signs with both. Switch the receiver to the new secret, and
	// then remove the old one. Empty: requests aren't signed.
	Secret exporter.Secret `yaml:"secret"`
	// Token that is sent as Authorization: Bearer.
	Token exporter.Secret `yaml:"token"`
	// Form of the request. standard: the body is the payload, as in Standard Webhooks. cloudevents: the body is a CloudEvent
	// with the payload as its data. cloudevents_binary: the body is the payload, and the event's attributes are headers.
	Format Format `yaml:"format" oneof:"standard cloudevents cloudevents_binary"`
	// The attribute source of the CloudEvents. Receivers identify an event by its source and id together, so you must
	// confirm a change with weir adopt --lane.
	Source string `yaml:"source"`
	// Type of the CloudEvents. Empty: the item's subject_kind, such as usage.
	EventType string `yaml:"event_type"`
	// Networks to which the lane may connect besides the public internet, such as 10.0.0.0/8 or 127.0.0.1/32.
	Networks []string `yaml:"networks"`
	// Whether to send an item again if an earlier attempt may have arrived. Consumers must then ignore identifiers that
	// they have seen. false: the item becomes uncertain instead, and you decide whether to send it again.
	Repeat bool `yaml:"repeat"`
	// HTTP statuses at which weir gives up on an item at once, without a retry, so that later items overtake it. [] or
	// none: no status. auto: 400, 413 and 422, except in a lane with an order, which retries the item until its
	// attempts are used up.
	RejectStatuses *[]string `yaml:"reject_statuses"`
	// Maximum size of a request's body. An item with a larger one is rejected, or quarantined if its payload is an
	// envelope (see envelopes).
	MaxBody int64 `yaml:"max_body"`
	// Maximum number of calls in flight. 0: weir begins with 3, and adds more while the receiver answers in time, up to
	// 32. It goes beyond 32 if calls are so slow that 32 can't reach the lane's rate.
	Concurrency int `yaml:"concurrency"`
	// Maximum number of calls a second. 0: no limit.
	Rate float64 `yaml:"rate"`
	// How long one call may take.
	Timeout time.Duration `yaml:"timeout"`
	// The longest time that the lane waits if the receiver asks for fewer calls, as with HTTP 429, and sends no
	// Retry-After.
	RateLimitDelay time.Duration `yaml:"rate_limit_delay"`

	exporter.MessageSettings
}

var _ exporter.Doubtful = (*Settings)(nil)

// Format is the form of a request.
type Format string

// The formats.
const (
	Standard          Format = "standard"
	CloudEvents       Format = "cloudevents"
	CloudEventsBinary Format = "cloudevents_binary"
)

// Defaults returns settings that lack only the URL.
func Defaults() *Settings {
	return &Settings{
		Format: Standard, Source: "/weir", Repeat: true, MaxBody: 1 << 20,
		Timeout: 15 * time.Second, RateLimitDelay: 30 * time.Second,
		RejectStatuses: &[]string{automatic},
	}
}

// automatic is the word of RejectStatuses that leaves the choice to weir, as nil does.
const automatic = "auto"

func (s *Settings) choosesRejections() bool {
	return s.RejectStatuses != nil && !slices.Equal(*s.RejectStatuses, []string{automatic})
}

// rejections returns the statuses that reject an item.
func (s *Settings) rejections() []string {
	switch {
	case !s.choosesRejections():
		return []string{"400", "413", "422"} // they speak of one body
	case slices.Equal(*s.RejectStatuses, []string{"none"}): // an empty variable would count as unset
		return nil
	}
	return *s.RejectStatuses
}

var errorStatus = regexp.MustCompile(`^[45][0-9][0-9]$`)

// Validate implements exporter.Settings.
func (s *Settings) Validate() error {
	var wrong valid.Problems
	u, whole := valid.URL(s.URL, "https", "http")
	whole = whole && u.User == nil
	wrong.Check(s.URL != "", "url", "is missing: set the address to which items are sent")
	wrong.Check(s.URL == "" || whole, "url", "is not an address: write https://host/path; secrets belong in token or secret")
	allowed, err := parseNetworks(s.Networks)
	wrong.Check(err == nil, "networks", "%v", err)
	if whole && err == nil {
		err := allowed.checkHost(u.Hostname())
		wrong.Check(err == nil, "url", "%v", err)
	}
	wrong.Secret("secret", s.Secret, func(text string) error { _, err := parseKeys(text); return err })
	wrong.Secret("token", s.Token, checkToken)
	const invisible = "%s: use visible ASCII characters"
	wrong.Check(valid.Visible(s.Source), "source", invisible, s.Source)
	wrong.Check(valid.Visible(s.EventType), "event_type", invisible, s.EventType)
	wrong.Check(s.Format == Standard || s.Source != "", "source", "is missing: set it, since CloudEvents identifies an event "+
		"by its source and id")
	for _, status := range s.rejections() {
		wrong.Check(errorStatus.MatchString(status), "reject_statuses", "%s is not a status from 400 to 599: write a list such as [400, 422], or [] for none", status)
	}
	wrong.Check(s.MaxBody > 0, "max_body", "%d: must be above 0", s.MaxBody)
	wrong.Check(s.Concurrency >= 0, "concurrency", "%d: must be at least 1, or 0 for the default", s.Concurrency)
	wrong.Check(s.Rate >= 0, "rate", "%v: must be above 0, or 0 for no limit", s.Rate)
	s.messages().Validate(&wrong.Problems)
	return wrong.Err()
}

// Warnings implements exporter.Doubtful.
func (s *Settings) Warnings() error {
	var doubts valid.Problems
	u, err := url.Parse(s.URL)
	if err != nil {
		return nil
	}
	doubts.Encrypted("url", s.URL, "http", "items are")
	authenticated := s.Secret.IsSet() || s.Token.IsSet() || s.SecretHeaders.IsSet()
	doubts.Check(authenticated || setting.Loopback(u.Hostname()), "secret", "is not set: whoever knows the address can send the receiver made-up items")
	return doubts.Err()
}

// New implements exporter.Settings.
func (s *Settings) New(exporter.Lane) (exporter.Exporter, error) { return New(*s) }
