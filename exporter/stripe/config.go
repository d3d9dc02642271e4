package stripe

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/machine"
)

// Config says which account an Exporter sends to, how, and how fast.
type Config struct {
	// Key must be allowed to write meter events, and should be allowed to read meters. Its prefix decides the mode,
	// live or test. Required.
	Key Key
	// CurrentKey returns the key for each call, so that a rolled key needs no restart. Account and mode must stay the
	// same. Defaults to one that returns Key.
	CurrentKey func() Key
	// Stripe account, acct_…, that items may name in their column destination_account. Empty: items must name none, and
	// go to the key's own account.
	Account string `yaml:"account"`
	// Whether account is a connected account (Stripe Connect) of the platform that owns the key. weir then sends it in
	// the header Stripe-Account.
	Connect bool `yaml:"connect"`
	// Address of the API, if you use a proxy or weir sandbox. Empty: Stripe's own address.
	URL string `yaml:"url"`
	// Stream sends all new items by the meter event stream, in batches of up to 100. Stripe then responds before it
	// validates the events, so accepted only means received.
	Stream bool
	// Overflow lets a running relay send items by the meter event stream if they would otherwise wait for a single
	// call. That applies only to positive integers, for a meter that adds up its events, and only while Stripe accepts
	// single calls for that meter. Overflow has no effect in test mode, or with Connect. Set it only if something reads
	// Stripe's error reports, since the stream doesn't refuse invalid events.
	Overflow bool
	// Address of the meter event stream, Stripe's endpoint for batches. Empty: the same as url if that is a proxy or
	// weir sandbox, and otherwise Stripe's own address.
	StreamURL string `yaml:"stream_url"`
	// Maximum number of calls in flight. 0: 64, or more if calls are so slow that 64 can't reach the lane's rate.
	Concurrency int `yaml:"concurrency"`
	// Maximum number of calls a second. 0: a little below Stripe's limit. That limit is 1000 in live mode and 25 in
	// test mode. In live mode it is only 100 with connect, or with stream: true, where 100 full batches are 10000
	// events. Only one of a database's relays sends at a time, and it uses the whole rate. -1: no limit.
	Rate float64 `yaml:"rate"`
	// How long one call may take.
	Timeout time.Duration `yaml:"timeout"`
	// How long the lane waits if the provider asks for fewer calls and doesn't say for how long.
	RateLimitDelay time.Duration `yaml:"rate_limit_delay"`
	// How many different combinations of dimension values one customer may have on one meter, over all its events.
	// Stripe accepts an event with a further combination, but then drops it. So weir quarantines such an item: it sets
	// the item aside unsent. 0: Stripe's limit, 100. -1: no limit.
	MaxCombinations int `yaml:"max_combinations"`
	// Meters whose payload keys aren't Stripe's defaults, by event name.
	Meters map[string]MeterConfig `yaml:"meters" entry:"event_name"`
	// Event names of the Stripe meters that have the formula count on purpose. Such a meter bills each event as 1,
	// whatever its value. If a count meter isn't listed here and gets a value other than 1, weir asks you whether you
	// mean that.
	CountMeters []string `yaml:"count_meters"`
	// Which meter gets the usage of a feature, for payloads that name a feature and no meter.
	Mapping Mapping `yaml:"mapping"`
	// Originals looks up the original item that a cancellation or correction refers to. If it is nil, the Exporter
	// trusts the producer that the original was billed.
	Originals Originals
	// Usage lists the meters of raw usage that the lane sends, so that the account's checks cover their formulas.
	Usage []MeterUse
	// Windows looks up the aggregate, such as sum or max, of an item that was made from raw usage, so that it can be
	// compared with the meter's formula. If it is nil, such items are refused only for a meter with the formula count.
	Windows Windows
	// Combinations counts the combinations of dimensions. If it is nil, MaxCombinations has no effect.
	Combinations Combinations
	// Sparing multiplies the interval between routine checks of the account. Set it if many relays share the account's
	// allowance of read requests.
	Sparing int
	// Transport makes the HTTP calls. It must send each request only once, since weir takes a refusal to mean that no
	// copy of the request was accepted. If Transport isn't an *http.Transport, weir can't prove that a request was
	// never sent, so after any failure the item may have arrived. If it is one, weir uses clones of it, and replaces a
	// clone to get new connections. Defaults to a clone of http.DefaultTransport that keeps up to Concurrency idle
	// connections and speaks HTTP/1.1.
	Transport http.RoundTripper
	// Logger gets what no outcome can report: a response from the wrong mode, and a panic in the SDK. Defaults to none.
	Logger *slog.Logger
	// OnModeMismatch is called with the identifier of an event whose response came from the wrong mode. Defaults to
	// none.
	OnModeMismatch func(identifier string)
}

// Originals looks up the original item that a cancellation or correction refers to. *machine.Store implements it.
type Originals interface {
	// Original returns an item by its identifier. If there is none, the error wraps machine.ErrNotFound.
	Original(ctx context.Context, identifier string) (machine.Original, error)
}

// Windows looks up windows of raw usage. A window is one tenant's usage of one meter in one period, such as an hour.
type Windows interface {
	// Aggregate returns the aggregate of the window whose item has the subject_ref, or "" if it can't tell.
	Aggregate(ctx context.Context, subjectRef string) (string, error)
}

// Combinations remembers which combinations of dimensions each customer has on each meter, for all relays.
type Combinations interface {
	// Reserve records the event's combination, unless its customer has limit others on the meter. It reports whether
	// the combination is recorded, by this call or an earlier one.
	Reserve(ctx context.Context, mode Mode, ev *Event, limit int) (bool, error)
}

// Key is a secret or restricted API key. Printed, logged or encoded, it shows only its prefix; string(key) is the key.
type Key = api.Key

// RefusedError means that Stripe refused a request that only reads. It has the HTTP Status and Stripe's own Detail. Test with errors.As.
type RefusedError = api.RefusedError

// Defaults returns the defaults that don't depend on other fields.
func Defaults() Config { return Config{Timeout: 30 * time.Second, RateLimitDelay: 30 * time.Second} }

func (c Config) withDefaults() Config {
	c.Concurrency = cmp.Or(c.Concurrency, defaultConcurrency)
	if c.StreamURL == "" && host(c.URL) != stripesHosts { // Stripe's API doesn't serve the stream
		c.StreamURL = c.URL
	}
	c.Rate = cmp.Or(c.Rate, c.defaultRate(c.Stream))
	c.MaxCombinations = cmp.Or(c.MaxCombinations, 100)
	c.Timeout = cmp.Or(c.Timeout, Defaults().Timeout)
	c.RateLimitDelay = cmp.Or(c.RateLimitDelay, Defaults().RateLimitDelay)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.OnModeMismatch == nil {
		c.OnModeMismatch = func(string) {}
	}
	meters := make(map[string]payload.MeterConfig, len(c.Meters))
	for name, m := range c.Meters {
		meters[name] = m.WithDefaults()
	}
	c.Meters = meters
	return c
}

const defaultConcurrency = 64

// defaultRate returns the default calls per second, for single calls or for the stream. The rates are a little below
// Stripe's limits, since other clients may share those, and clocks differ.
func (c *Config) defaultRate(stream bool) float64 {
	switch mode, _ := c.Key.Mode(); {
	case mode != payload.Live:
		return 22
	case c.Connect:
		return 90
	case stream:
		return 96
	}
	return 950
}

// used returns the payload keys of the meters that the configuration names.
func (c *Config) used() map[string]payload.MeterConfig {
	used := maps.Clone(c.Meters)
	for _, f := range c.Mapping.Features {
		if !f.Buffered {
			used[f.Meter] = f.Keys(c.Meters)
		}
	}
	for _, u := range c.Usage {
		used[u.Event] = used[u.Event].WithDefaults()
	}
	return used
}

// Validate returns everything that is wrong with the configuration. The key may still be missing.
func (c Config) Validate() error {
	var wrong setting.Problems
	mode, err := c.Key.Mode()
	wrong.Check(c.Key == "" || err == nil, "key", "%v", err)
	wrong.Check(c.Account == "" || payload.IsAccount(c.Account), "account", "%s is not an account: write acct_…, or leave it empty for the key's own", c.Account)
	wrong.Check(c.Account != "" || !c.Connect, "connect", "needs %s: name the connected account, acct_…", setting.Path("account"))
	for _, a := range []struct {
		path    setting.Path
		address string
	}{{"url", c.URL}, {"stream_url", c.StreamURL}} {
		u, err := url.Parse(a.address)
		whole := err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http") &&
			u.User == nil && strings.Trim(u.Path, "/") == "" && u.RawQuery == "" && u.Fragment == ""
		wrong.Check(a.address == "" || whole, a.path, "is not an address: write scheme and host only, as in https://api.stripe.com")
		wrong.Check(!whole || u.Scheme == "https" || mode != payload.Live || setting.Loopback(u.Hostname()), a.path, "would send a live key in clear text: use https")
	}
	wrong.Check(c.Concurrency >= 0, "concurrency", "%d: must be at least 1, or 0 for the default", c.Concurrency)
	wrong.Check(c.Rate >= 0 || c.Rate == -1, "rate", "%v: must be above 0, 0 for the default, or -1 for no limit", c.Rate)
	wrong.Check(c.MaxCombinations >= -1, "max_combinations", "%d: must be at least 1, 0 for the default, or -1 for no limit", c.MaxCombinations)
	wrong.Check(c.Timeout >= 0, "timeout", "%v: must be more than 0, or 0 for the default", c.Timeout)
	wrong.Check(c.RateLimitDelay >= 0, "rate_limit_delay", "%v: must be more than 0, or 0 for the default", c.RateLimitDelay)
	wrong = append(wrong, payload.ValidateMeters(c.Meters)...)
	for _, name := range c.CountMeters {
		wrong.Check(payload.Short(name), "count_meters", "%s is not an event_name: use 1 to %d printable characters",
			name, payload.MaxText)
	}
	wrong.Add("mapping", c.Mapping.Validate(c.Meters))
	return wrong.Err()
}

// Scope implements exporter.Scoped. The Exporter can send items of the key's mode, for its own account or the
// configured one, and with a mapping version that the mapping accepts.
func (e *Exporter) Scope() machine.Scope {
	s := machine.Scope{Mode: string(e.mode), Accounts: []string{""}, Mappings: []string{}}
	if e.cfg.Connect {
		s.Accounts = nil
	}
	if e.cfg.Account != "" {
		s.Accounts = append(s.Accounts, e.cfg.Account)
	}
	if len(e.cfg.Mapping.Features) > 0 {
		s.Mappings = e.cfg.versions()
		s.Mapping = e.mapping
	}
	if len(e.cfg.Mapping.Features)+len(e.cfg.Meters) > 0 {
		rules, _ := json.Marshal([]any{e.cfg.Mapping, e.cfg.Meters}) // plain data, with sorted keys
		s.Rules = fmt.Sprintf("%.8x", sha256.Sum256(rules))
	}
	return s
}

// Place implements exporter.Placed. It includes the account only if the API key determines it, rather than each item.
func (e *Exporter) Place() map[string]string {
	address := e.cfg.URL
	if e.cfg.Stream {
		address = e.cfg.StreamURL
	}
	where := map[string]string{"url": host(address)}
	if account := e.account.Owner(); account != "" {
		where["account"] = account
	}
	m := &e.cfg.Mapping
	for name, f := range m.Features {
		if f.Buffered {
			continue
		}
		for _, version := range append([]string{m.Version}, m.AcceptedVersions...) {
			where["meter for "+name+" in mapping "+version] = f.Meter
		}
	}
	return where
}

// stripesHosts is what host returns for Stripe itself.
const stripesHosts = "Stripe's"

// host returns a URL's host and path, without credentials. All of Stripe's own hosts count as one, stripesHosts.
func host(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return "" // Validate refuses it
	}
	name := strings.ToLower(u.Host)
	if port := u.Port(); u.Scheme == "https" && port == "443" || u.Scheme == "http" && port == "80" {
		name = strings.TrimSuffix(name, ":"+port)
	}
	if name == "" || strings.HasSuffix(name, ".stripe.com") {
		return stripesHosts
	}
	return name + strings.TrimRight(u.EscapedPath(), "/")
}
