// Package api makes calls to Stripe: with the SDK's client, a record of what the HTTP layer saw, and no secrets in any
// text.
package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// Config says where Stripe is, and for whom the calls are.
type Config struct {
	Key        Key
	CurrentKey func() Key        // returns the key for each call; nil for Key
	Connected  string            // the connected account that a platform calls for, "" for the key's own
	URL        string            // "" for Stripe's
	Timeout    time.Duration     // of a read
	Transport  http.RoundTripper // nil for transmit.NewTransport
}

// Client is the SDK's client, with what the SDK lacks.
type Client struct {
	*sdk.Client
	HTTP   *http.Client // the one that the SDK uses
	config Config
	clock  clock
}

// New returns a client that shares nothing with others, unlike the SDK's defaults, which are global.
//
// The SDK's retries are off: they don't follow its documentation, and sleep through a cancelled context. Its logger is
// off, since it prints every refusal to stderr, including duplicates. NewBackendsWithConfig sets all backends; a
// missing one would be a nil pointer.
func New(config Config) *Client {
	c := &Client{config: config}
	c.HTTP = &http.Client{
		Transport: &rotated{newObserver(config, &c.clock), "Bearer " + string(config.Key), config.CurrentKey},
		// A redirect would repeat the POST elsewhere. Not followed, it is an unreadable response.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		// No Timeout: contexts bound the calls.
	}
	backend := &sdk.BackendConfig{
		HTTPClient:        c.HTTP,
		LeveledLogger:     &sdk.LeveledLogger{Level: sdk.LevelNull},
		MaxNetworkRetries: sdk.Int64(0),
		EnableTelemetry:   new(false),
	}
	if config.URL != "" {
		backend.URL = sdk.String(config.URL)
	}
	c.Client = sdk.NewClient(string(config.Key), sdk.WithBackends(sdk.NewBackendsWithConfig(backend)))
	return c
}

// SetAccount makes a call one for the connected account, if there is one.
func (c *Client) SetAccount(params interface{ SetStripeAccount(string) }) {
	if c.config.Connected != "" {
		params.SetStripeAccount(c.config.Connected)
	}
}

// Bound returns a context that ends after Config.Timeout.
func (c *Client) Bound(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, c.config.Timeout)
}

// GetV2 makes a GET of API v2. The SDK's errors of v2 lack the HTTP status, so it comes from the HTTP layer.
func (c *Client) GetV2(ctx context.Context, step, path string, into sdk.LastResponseSetter) (err error) {
	ctx, cancel := c.Bound(ctx)
	defer cancel()
	ctx, call := Observe(ctx)
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("stripe: %s: panic in the SDK: %s", step, sanitize.Detail(fmt.Sprint(p)))
		}
	}()
	params := &sdk.V2CoreEventRetrieveParams{}
	params.Context = ctx
	c.SetAccount(params)
	service := c.V2CoreEvents
	err = service.B.Call(http.MethodGet, path, service.Key, params, into)
	if err != nil && call.Status >= 400 {
		return fmt.Errorf("%s: %w", step, &RefusedError{call.Status, sanitize.Detail(err.Error())})
	}
	return ReadError(step, err)
}

// rotated sets the current key in each call: the SDK's client always uses its first one.
type rotated struct {
	next http.RoundTripper
	old  string // the header with Config.Key; the stream's calls have the token of their session instead
	now  func() Key
}

func (r *rotated) RoundTrip(req *http.Request) (*http.Response, error) {
	if r.now != nil && req.Header.Get("Authorization") == r.old {
		if current := "Bearer " + string(r.now()); current != r.old {
			req = req.Clone(req.Context())
			req.Header.Set("Authorization", current)
		}
	}
	return r.next.RoundTrip(req)
}

// clock stores how far Stripe's clock is ahead of this machine's, by its latest response.
type clock struct{ ahead atomic.Pointer[time.Duration] }

// hasty is the longest round trip that counts: Stripe dated the response at some time within it.
const hasty = 10 * time.Second

// read compares the clocks by a response's date, which is in whole seconds.
func (c *clock) read(header http.Header, sent, received time.Time) {
	date, err := http.ParseTime(header.Get("Date"))
	if took := received.Sub(sent); err == nil && took < hasty {
		ahead := date.Add(time.Second / 2).Sub(sent.Add(took / 2))
		c.ahead.Store(&ahead)
	}
}

// Ahead returns how far Stripe's clock is ahead of this machine's, to a few seconds. It isn't known before the first
// response.
func (c *Client) Ahead() (ahead time.Duration, known bool) {
	if p := c.clock.ahead.Load(); p != nil {
		return *p, true
	}
	return 0, false
}

// Key is a secret or restricted API key. Printed, logged or encoded, it shows only its prefix; string(key) is the key.
type Key string

// prefixes are those of keys that may send usage, with their modes.
var prefixes = []struct {
	prefix string
	mode   payload.Mode
}{
	{"sk_live_", payload.Live},
	{"rk_live_", payload.Live},
	{"sk_test_", payload.Test},
	{"rk_test_", payload.Test},
	{"rkcs_test_", payload.Test}, // from the command stripe sandbox create
}

// Mode returns the mode that the key's prefix names.
func (k Key) Mode() (payload.Mode, error) {
	for _, p := range prefixes {
		if rest, ok := strings.CutPrefix(string(k), p.prefix); ok && payload.Plain(rest) {
			return p.mode, nil
		}
	}
	switch {
	case k == "":
		return "", errors.New("is empty: set a secret or restricted key")
	case strings.HasPrefix(string(k), "pk_"):
		return "", errors.New("is a publishable key, which may not report usage: use a secret key (sk_…), or better a restricted one (rk_…)")
	case strings.HasPrefix(string(k), "sk_org_"):
		return "", errors.New("is an organization's key, which names no account: use a key of the account that bills the usage")
	}
	return "", errors.New("is not a key: it must begin with sk_live_, sk_test_, rk_live_, rk_test_ or rkcs_test_, followed by letters, digits and _")
}

// String returns only the key's prefix.
func (k Key) String() string {
	if k == "" {
		return ""
	}
	for _, p := range prefixes {
		if strings.HasPrefix(string(k), p.prefix) {
			return p.prefix + sanitize.Redacted
		}
	}
	return sanitize.Redacted
}

// Format keeps the key out of every verb.
func (k Key) Format(f fmt.State, _ rune) { io.WriteString(f, k.String()) } //nolint:errcheck // as fmt does

// LogValue keeps the key out of logs.
func (k Key) LogValue() slog.Value { return slog.StringValue(k.String()) }

// MarshalText keeps the key out of encodings.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }
