package config

import (
	"strings"
	"testing"
)

func TestWarnings(t *testing.T) {
	for name, tt := range map[string]struct {
		text string
		want string
	}{
		"pooler port":     {"database: {url: 'postgres://u@h:6432/d'}", "database.replication_url: port 6432"}, // replication needs a direct connection
		"pooler host":     {"database: {url: 'postgres://u@ep-x-pooler.example/d'}", "database.replication_url: ep-x-pooler.example"},
		"clear text db":   {"database: {url: 'postgres://u@h/d'}", "change the traffic with h:"},
		"one role":        {"database: {url: 'postgres://u@h/d'}", "database.replication_url: uses the same role as database.url, u."},
		"no limit":        {"replication: {max_retained_wal: 0}", "replication.max_retained_wal: is off"},
		"open to all":     {"http: {listen: ':9464'}", "http.listen: other machines can reach :9464"},
		"null":            {"lanes: {a: {type: null}}", "lanes.a.type: is null"},
		"without effect":  {"lanes: {a: {type: null, stripe: {concurrency: 3}}}", "lanes.a.stripe.concurrency: has no effect"},
		"short grace":     {"relay: {shutdown_grace: 5s}", "relay.shutdown_grace: 5s is shorter"},
		"rate":            {"lanes: {stripe: {stripe: {key: sk_test_aaaaaaaaaaaa, rate: 30}}}", "lanes.stripe.stripe.rate: 30"},
		"stream, test":    {"lanes: {stripe: {stripe: {key: sk_test_aaaaaaaaaaaa, stream: true}}}", "lanes.stripe.stripe.stream: is on with a test API key"},
		"stream's rate":   {"lanes: {stripe: {stripe: {key: sk_live_aaaaaaaaaaaa, stream: true, rate: 10001}}}", "more than Stripe allows this key (10000"},
		"key in file":     {"lanes: {stripe: {stripe: {key: sk_test_aaaaaaaaaaaa}}}", "lanes.stripe.stripe.key: is in the configuration file"},
		"few connections": {"database: {pool_size: 2}", "database.pool_size: 2 is too small for 1 lane"},
		"no taker":        {"http: {webhooks: ':9465'}", "http.webhooks: has no effect"},
		"no address":      {"lanes: {a: {stripe: {webhook_secret: whsec_aaaaaaaaaaaa}}}", "lanes.a.stripe.webhook_secret: has no effect"},
		"secret in file":  {"lanes: {a: {stripe: {webhook_secret: whsec_aaaaaaaaaaaa}}}", "lanes.a.stripe.webhook_secret: is in the configuration file"},
		"live stand-in":   {"lanes: {stripe: {stripe: {key: sk_live_aaaaaaaaaaaa, url: 'http://127.0.0.1:12111'}}}", "the key is for live mode"},
		"clear text":      {"lanes: {stripe: {stripe: {url: 'http://proxy.example'}}}", "lanes.stripe.stripe.url"},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := load(t, tt.text)
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(c.Warnings(), "\n"); !strings.Contains(got, tt.want) {
				t.Errorf("got %s\nwant %q in it", got, tt.want)
			}
		})
	}
	c, err := load(t, "database: {url: 'postgres://u@h/d?sslmode=verify-full', replication_url: 'postgres://s@h/d?sslmode=verify-full'}")
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Warnings(); len(got) > 0 {
		t.Errorf("without cause: %v", got)
	}
}

// libpq's default is no protection: only what stays on this machine or is verified is left alone, for each host of each URL.
func TestUnverified(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	for dsn, want := range map[DSN]string{
		"postgres://u@h/d":                                    "h",
		"postgres://u@h/d?sslmode=disable":                    "h",
		"postgres://u@h/d?sslmode=prefer":                     "h",
		"postgres://u@h/d?sslmode=require":                    "h",
		"postgres://u@a,127.0.0.1,b/d":                        "a b",
		"host=a,/var/run/postgresql,b user=u sslmode=require": "a b",
		"postgres://u@h/d?sslmode=verify-full":                "",
		"postgres://u@h/d?sslmode=verify-ca":                  "",
		"postgres://u@localhost/d":                            "",
		"postgres://u@127.0.0.9/d":                            "",
		"postgres://u@[::1]/d":                                "",
		"host=/var/run/postgresql user=u":                     "",
		"postgres://u@localhost.example/d":                    "localhost.example",
		"postgres://u@10.0.0.1:5432/d?sslmode=allow":          "10.0.0.1",
	} {
		if got := strings.Join(unverified(dsn), " "); got != want {
			t.Errorf("%s: got %q, want %q", dsn, got, want)
		}
	}
}
