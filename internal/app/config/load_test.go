package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// write makes a configuration file and answers its path.
func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "w.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

var types = []exporter.Type{stripe.Type(), null.Type()}

// account returns the settings of a Stripe lane.
func account(c *Config, lane string) *stripe.Settings {
	return c.Lanes[lane].Settings.(*stripe.Settings)
}

func load(t *testing.T, text string, env ...string) (*Config, error) {
	t.Helper()
	return Load(Sources{Types: types, File: write(t, text), Env: env})
}

func TestDefaults(t *testing.T) {
	t.Chdir(t.TempDir())
	c, err := Load(Sources{Types: types})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := c.Policy, machine.DefaultPolicy(); got != want {
		t.Errorf("policy: got %+v, want that of package machine, %+v", got, want)
	}
	if len(c.Lanes) != 1 || c.Lanes["stripe"] == nil || c.Lanes["stripe"].Type != "stripe" || c.Lanes["stripe"].Order != machine.BestEffort {
		t.Errorf("lanes: got %+v, want the one lane stripe", c.Lanes)
	}
	if c.Replication.MaxRetainedWAL != 8<<30 || !c.Replication.Enabled || c.HTTP.Listen != "127.0.0.1:9464" {
		t.Errorf("got %+v", c)
	}
	for _, s := range c.Settings() {
		if s.Origin != "default" {
			t.Errorf("%s: origin %q, want default", s.Path, s.Origin)
		}
	}
}

func TestPrecedence(t *testing.T) {
	file := write(t, "policy:\n  lease: 3m\n  max_attempts: 7\nlog: {level: warn}\nrelay:\n")
	c, err := Load(Sources{
		Types: types,
		File:  file,
		Env:   []string{"WEIR_POLICY_MAX_ATTEMPTS=8", "WEIR_LOG_LEVEL=error", "HOME=/x", "WEIR_TEST_POSTGRES=auto", "WEIR_RELAY_OWNER="},
		Flags: []Flag{{"--log-level", "log.level", "debug"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if c.Policy.Lease != 3*time.Minute || c.Policy.MaxAttempts != 8 || c.Log.Level != "debug" {
		t.Errorf("got %+v %+v", c.Policy, c.Log)
	}
	for path, want := range map[string]string{
		"policy.lease":        file + ":2",
		"policy.max_attempts": "env WEIR_POLICY_MAX_ATTEMPTS",
		"log.level":           "flag --log-level",
		"relay.owner":         "default",
	} {
		if got := c.Origin(path).String(); got != want {
			t.Errorf("%s: origin %q, want %q", path, got, want)
		}
	}
}

func TestLanes(t *testing.T) {
	c, err := load(t, `
lanes:
  stripe:
    stripe: &common {concurrency: 3, meters: {"api.calls": {value_key: n}}}
  eu: {order: per_key, stripe: *common}
  dry: {type: null}
`, "WEIR_STRIPE_KEY=sk_test_aaaaaaaaaaaaaaaa", "WEIR_LANES_EU_KEY=rk_live_bbbbbbbbbbbbbbbb", "WEIR_LANES_EU_RATE_LIMIT_DELAY=1m")
	if err != nil {
		t.Fatal(err)
	}
	if got := account(c, "stripe").Key.Reveal(); got != "sk_test_aaaaaaaaaaaaaaaa" {
		t.Errorf("stripe: key %q", got)
	}
	eu := account(c, "eu")
	if eu.Key.Reveal() != "rk_live_bbbbbbbbbbbbbbbb" || eu.Concurrency != 3 || eu.RateLimitDelay != time.Minute || c.Lanes["eu"].Order != machine.PerKey {
		t.Errorf("eu: got %+v", eu)
	}
	if m := eu.Meters["api.calls"]; m != (payload.MeterConfig{CustomerKey: "stripe_customer_id", ValueKey: "n"}) {
		t.Errorf("eu: meter %+v", m)
	}
	if c.Lanes["dry"].Type != "null" {
		t.Errorf("dry: type %q, want the word null as it is written", c.Lanes["dry"].Type)
	}
}

func TestMapping(t *testing.T) {
	c, err := load(t, `
lanes:
  stripe:
    stripe:
      stream: true
      strict: true
      stream_url: http://127.0.0.1:1
      meters: {tokens: {customer_key: who}}
      mapping:
        version: "3"
        accepted_versions: ["1", 2]
        features:
          chat.large: {meter: tokens, customer_key: who, format: decimal, dimensions: [model, region], account: acct_1, mode: live, cutover: 2026-01-01T00:00:00+01:00}
          files: {meter: gb, buffered: true, dimensions: []}
`, "WEIR_STRIPE_CONCURRENCY=4")
	if err != nil {
		t.Fatal(err)
	}
	s := account(c, "stripe")
	if !s.Streams() || !s.Strict || s.Concurrency != 4 || s.StreamURL != "http://127.0.0.1:1" || s.Mapping.Version != "3" || !slices.Equal(s.Mapping.AcceptedVersions, []string{"1", "2"}) {
		t.Errorf("got %+v", s)
	}
	chat, files := s.Mapping.Features["chat.large"], s.Mapping.Features["files"]
	if chat.Meter != "tokens" || chat.Format != "decimal" || !slices.Equal(chat.Dimensions, []string{"model", "region"}) || chat.Account != "acct_1" ||
		chat.Mode != "live" || !chat.Cutover.Equal(time.Date(2025, 12, 31, 23, 0, 0, 0, time.UTC)) || chat.Buffered {
		t.Errorf("chat: got %+v", chat)
	}
	if files.Format != "integer" || files.Dimensions != nil || !files.Cutover.IsZero() || !files.Buffered {
		t.Errorf("files: got %+v", files)
	}
	for _, set := range c.Settings() {
		if want, ok := map[string]string{
			"lanes.stripe.stripe.mapping.accepted_versions":              "1, 2",
			"lanes.stripe.stripe.mapping.features.chat.large.dimensions": "model, region",
			"lanes.stripe.stripe.mapping.features.chat.large.cutover":    "2026-01-01T00:00:00+01:00",
			"lanes.stripe.stripe.mapping.features.files.cutover":         "",
		}[set.Path]; ok && set.Value != want {
			t.Errorf("%s is shown as %q, want %q", set.Path, set.Value, want)
		}
	}
}

// database.replication_url is database.url where it isn't set, and not to be blamed for it.
func TestOneProblemOnce(t *testing.T) {
	_, err := load(t, "", "WEIR_DATABASE_URL=mysql://h/d")
	if err == nil || strings.Contains(err.Error(), "replication_url") {
		t.Errorf("got %v, want database.url alone", err)
	}
	_, err = load(t, "", "WEIR_DATABASE_URL=postgres://h/d", "WEIR_DATABASE_REPLICATION_URL=mysql://h/d")
	if err == nil || !strings.Contains(err.Error(), "env WEIR_DATABASE_REPLICATION_URL") {
		t.Errorf("got %v, want database.replication_url", err)
	}
}

func TestAllProblemsAtOnce(t *testing.T) {
	_, err := load(t, "policy: {leese: 1m}\nlog: {level: loud}\n", "WEIR_NOPE_AT_ALL=1")
	for _, want := range []string{"leese", "loud", "WEIR_NOPE_AT_ALL"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q in it", err, want)
		}
	}
}

func TestTwoVariablesForOneSetting(t *testing.T) {
	_, err := load(t, "", "WEIR_STRIPE_KEY=sk_test_aaaaaaaaaaaaaaaa", "WEIR_LANES_STRIPE_KEY=sk_test_bbbbbbbbbbbbbbbb")
	if err == nil || !strings.Contains(err.Error(), "is also set by") {
		t.Errorf("got %v", err)
	}
}

func TestIgnoredVariables(t *testing.T) {
	t.Chdir(t.TempDir())
	_, err := Load(Sources{Types: types, Env: []string{
		"WEIR_TEST_IMAGE=x", "WEIR_POSTGRES_BIN=/usr/bin", "WEIR_SERVICE_HOST=10.0.0.1", "WEIR_PORT=tcp://10.0.0.1:80",
		"WEIR_PORT_9464_TCP_ADDR=10.0.0.1", "WEIR_METRICS_SERVICE_PORT=1", "WEIRD=1",
	}})
	if err != nil {
		t.Error(err)
	}
}

func TestFile(t *testing.T) {
	t.Chdir(t.TempDir())
	if _, err := Load(Sources{Types: types, File: "gone.yaml"}); err == nil || !strings.Contains(err.Error(), "gone.yaml") {
		t.Errorf("missing file: got %v", err)
	}
	if err := os.WriteFile(DefaultFile, []byte("log: {level: warn}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if c, err := Load(Sources{Types: types}); err != nil || c.Log.Level != "warn" || c.File() != DefaultFile {
		t.Errorf("default file: got %v, %v", c, err)
	}
	other := write(t, "log: {level: error}")
	if c, err := Load(Sources{Types: types, Env: []string{"WEIR_CONFIG=" + other}}); err != nil || c.Log.Level != "error" {
		t.Errorf("WEIR_CONFIG: got %v, %v", c, err)
	}
}

func TestResolve(t *testing.T) {
	c, err := load(t, "database: {url: postgres://h/d}\nhttp: {listen: off}\n")
	if err != nil {
		t.Fatal(err)
	}
	if c.Database.ReplicationURL != c.Database.URL || c.HTTP.Listen != "" {
		t.Errorf("got %+v %+v", c.Database, c.HTTP)
	}
}

func FuzzFile(f *testing.F) {
	f.Add("policy:\n  lease: 3m\n")
	f.Add("lanes: {a: &x {stripe: {meters: {m: {value_key: v}}}}, b: *x}")
	f.Add("a: &a [*a]")
	f.Add("? {x: y}\n: z")
	f.Fuzz(func(t *testing.T, text string) {
		o := &overlay{Config: defaults()}
		o.types = types
		o.all([]byte(text)) // no panic, no endless loop
	})
}
