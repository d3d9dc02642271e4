package stripe

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"strconv"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/setting"
)

// Settings describe an account to which a lane reports usage.
type Settings struct {
	// Stripe's secret or restricted API key, which begins with sk_live_, sk_test_, rk_live_, rk_test_ or rkcs_test_. A
	// live key sends only items with the mode live, and a test key only those with the mode test. Prefer key_file or
	// the environment to the settings file. For the lane named stripe, the variable is WEIR_STRIPE_KEY.
	Key    exporter.Secret `yaml:"key"`
	Config `yaml:",inline"`
	// Which items are sent in batches of up to 100, through Stripe's meter event stream, instead of in one call each.
	// auto: only items that would otherwise wait, for an earlier call of the same customer or for the rate limit, and
	// only with a live key and without connect. true: all. false: none. Stripe validates a batch only after it has
	// responded, so weir reads Stripe's error reports to learn of dropped events.
	Streaming string `yaml:"stream"`
	// Whether the relay refuses to start if Stripe's answers show a problem with the key, the account or a configured
	// meter. false: the relay starts and reports the problem. It quarantines (sets aside unsent) the items of meters
	// that aren't safe to send to. The relay always starts if it can't reach Stripe.
	Strict bool `yaml:"strict"`
	// Signing secret, whsec_…, of the Stripe event destination that sends error reports to weir as thin events. Point
	// that destination at the path /webhooks/stripe/<lane> of the address in http.webhooks. Empty: weir accepts no
	// webhooks for the lane.
	WebhookSecret exporter.Secret `yaml:"webhook_secret"`
	// Whether relays poll Stripe for error reports, which tell of events that Stripe has dropped after accepting them.
	// If this isn't set, relays poll while items go through the meter event stream, unless the webhook for these
	// reports is set up. Polling takes one request an hour for each meter, and may use up to half of
	// reconcile.requests_per_hour. true is refused if reconcile.enabled is false.
	PollErrorReports bool `yaml:"poll_error_reports"`
}

// Type returns the type of lanes that send to Stripe.
func Type() exporter.Type {
	return exporter.Type{Name: "stripe", Settings: func() exporter.Settings { return &Settings{Config: Defaults(), Streaming: auto} }}
}

var _ interface {
	exporter.Doubtful
	exporter.Forgetful
} = (*Settings)(nil)

const auto = "auto"

// Streams reports whether all new items take the stream.
func (s *Settings) Streams() bool {
	all, _ := strconv.ParseBool(s.Streaming)
	return all || s.Stream
}

// Overflows reports whether the settings allow Config.Overflow.
func (s *Settings) Overflows() bool { return s.isAuto() && s.streamHasOwnLimit(Key(s.Key.Reveal())) }

func (s *Settings) isAuto() bool { return !s.Stream && cmp.Or(s.Streaming, auto) == auto }

// Validate implements exporter.Settings.
func (s *Settings) Validate() error {
	c, err := s.Config, s.Key.Require(s.checkKey)
	if err == nil {
		c.Key = Key(s.Key.Reveal())
	}
	var wrong setting.Problems
	errors.As(c.Validate(), &wrong)
	wrong.Check(err == nil, "key", "%v", err)
	_, err = strconv.ParseBool(s.Streaming)
	wrong.Check(err == nil || s.isAuto() || s.Stream, "stream", "%s: must be auto, true or false", s.Streaming)
	err = s.WebhookSecret.Require(checkWebhookSecret)
	wrong.Check(err == nil, "webhook_secret", "%v", err)
	return wrong.Err()
}

// checkKey returns an error if text isn't a valid API key, or is for another mode than the key that the lane started
// with.
func (s *Settings) checkKey(text string) error {
	mode, err := Key(text).Mode()
	if err != nil {
		return err
	}
	if began, err := s.Config.Key.Mode(); err == nil && began != mode {
		return errors.New("the new key is for another mode (test or live) than the old one: restart weir to use it")
	}
	return nil
}

// webhookShape matches the signing secrets of event destinations.
var webhookShape = regexp.MustCompile(`^whsec_[A-Za-z0-9+/=_-]+$`)

func checkWebhookSecret(text string) error {
	if !webhookShape.MatchString(text) {
		return errors.New("is not a signing secret: use that of the event destination, which begins with whsec_")
	}
	return nil
}

// Remembers implements exporter.Forgetful.
func (*Settings) Remembers() time.Duration { return payload.Remembered }

// New implements exporter.Settings.
func (s *Settings) New(lane exporter.Lane) (exporter.Exporter, error) {
	e, err := s.ExporterWith(lane, func(*Config) {})
	if err != nil {
		return nil, err
	}
	return e.Sender(), nil
}

// ExporterWith returns the lane's Exporter. It first calls complete, which sets the fields of Config that don't come
// from settings. Give a relay the result of the Exporter's method Sender.
func (s *Settings) ExporterWith(lane exporter.Lane, complete func(*Config)) (*Exporter, error) {
	if !s.Key.IsSet() {
		return nil, errors.New("no Stripe key: set WEIR_STRIPE_KEY (or WEIR_LANES_<LANE>_KEY), stripe.key_file or stripe.key")
	}
	s.Config.Key = Key(s.Key.Reveal())
	c := s.Config
	c.CurrentKey = func() Key { return Key(s.Key.Reveal()) }
	c.Logger = lane.Logger
	c.Stream = s.Streams()
	complete(&c)
	e, err := New(c)
	if err != nil {
		return nil, err
	}
	return e, s.Key.Require(func(text string) error {
		if err := s.checkKey(text); err != nil {
			return err
		}
		return e.rotation.admit(Key(text))
	})
}

// Warnings implements exporter.Doubtful.
func (s *Settings) Warnings() error {
	var doubts setting.Problems
	key := Key(s.Key.Reveal())
	mode, _ := key.Mode()
	live, limit := mode == payload.Live, 25.0
	switch {
	case live && s.Streams():
		limit = 10000
	case live:
		limit = 1000
	}
	doubts.Check(!s.Streams() || key == "" || live || s.URL != "" || s.StreamURL != "", "stream",
		"is on with a test API key: Stripe documents the stream for live mode only, although its own CLI uses it in test mode; "+
			"weir test stripe shows whether it works with this key")
	doubts.Check(key == "" || s.URL != "" || s.Rate <= limit, "rate",
		"%v is more than Stripe allows this key (%v calls a second), so Stripe would refuse some calls", s.Rate, limit)
	if u, err := url.Parse(s.URL); err == nil && s.URL != "" {
		local := setting.Loopback(u.Hostname())
		doubts.Check(!live || !local, "url", "%s is on this machine, but the key is for live mode: usage that goes to a sandbox is never billed", setting.Text(s.URL))
		doubts.Check(u.Scheme != "http" || local, "url", "the key is sent to %s unencrypted: use https", setting.Text(s.URL))
	}
	return doubts.Err()
}
