package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// limitHook returns the address of a webhook's receiver, and the bodies that it gets.
func limitHook(t *testing.T) (string, <-chan string) {
	bodies := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the test compares it
		if r.Method == http.MethodPost && r.Header.Get("webhook-signature") == "" {
			t.Error("a message is unsigned")
		}
		bodies <- string(body)
	}))
	t.Cleanup(server.Close)
	return server.URL, bodies
}

func nextBody(t *testing.T, bodies <-chan string) (payload map[string]string) {
	t.Helper()
	select {
	case body := <-bodies:
		must(json.Unmarshal([]byte(body), &payload))
	case <-time.After(time.Minute):
		t.Fatal("no threshold's item has arrived")
	}
	return payload
}

const (
	limitSecret = "WEIR_LANES_HOOKS_SECRET=whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
	// limitPeriod keeps the end of a month out of a test.
	limitPeriod = `INSERT INTO weir.edges (tenant_key, at) SELECT 'acme', date_trunc('day', now(), 'UTC') + d * interval '24 hours' FROM unnest('{-10,20}'::int[]) d`
)

// The statements of docs/billing/caps.md work as they stand there, for the roles of a producer and a relay.
func TestLimitsSteps(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, limitPeriod)
	name := db.Name()
	roles, err := migrations.Grant(t.Context(), db.Pool(), migrations.Roles{Producer: name + "p", Relay: name + "r", Operator: name + "o", Reader: name + "l", Consumer: name + "c"})
	must(err)
	for _, role := range roles {
		t.Cleanup(func() {
			_, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+role.Name+`; DROP ROLE `+role.Name)
			must(err)
		})
	}
	db.Exec(t, `ALTER ROLE `+name+`r LOGIN PASSWORD 'secret'`)
	relay, err := url.Parse(db.URL())
	must(err)
	relay.User = url.UserPassword(name+"r", "secret")

	hook, bodies := limitHook(t)
	address, token := "127.0.0.1:"+freePort(t), strings.Repeat("0123456789abcdef", 2)
	c := newCLI(t, "WEIR_DATABASE_URL="+relay.String(), "WEIR_USAGE_INGEST_LISTEN="+address, "WEIR_USAGE_INGEST_TOKEN="+token)
	secret := filepath.Join(t.TempDir(), "hooks")
	_, value, _ := strings.Cut(limitSecret, "=")
	must(os.WriteFile(secret, []byte(value), 0o600))
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	script := `set -e
psql() { command psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 '` + libpqURL(t, db) + `'; }
`
	var want map[string]string
	for _, step := range blocks(t, repository+"/docs/billing/caps.md", "") {
		switch sql := "psql <<'SQL'\nSET ROLE " + name + "p;\n" + step.text + "SQL\n"; {
		case step.language == "yaml":
			configure(t, c, strings.NewReplacer("http://127.0.0.1:8080", hook, "/etc/weir/hooks", secret).Replace(step.text))
		case step.language == "json":
			must(json.Unmarshal([]byte(step.text), &want))
		case strings.Contains(step.text, "allowed"):
			script += strings.Repeat(sql, 3)
		default:
			script += sql
		}
	}
	script += strings.Replace(blocks(t, repository+"/docs/billing/http.md", "## Usage so far")[0].text, "127.0.0.1:9466", address, 1)
	ctx, stop := context.WithCancel(t.Context())
	_, done := c.runBeside(ctx)
	defer func() { stop(); (<-done).wants(exitOK) }()
	comesToAnswer(t, "GET", "http://"+address+"/v1/usage/so-far?tenant=acme&meter=tokens", "", 200, `"total":"0"`)

	output := newShell(t, "TOKEN="+token).paste(script)
	if !strings.Contains(output, "700|") || strings.Count(output, "allowed") != 2 || !strings.Contains(output, `{"total":"1000"`) {
		t.Errorf("want 700, two requests that are allowed, and then 1000:\n%s", output)
	}
	for _, step := range []string{"80", "100"} {
		got := nextBody(t, bodies)
		if want["step"], want["begins"], want["ends"] = step, got["begins"], got["ends"]; !maps.Equal(got, want) {
			t.Errorf("want %v, got %v", want, got)
		}
	}

	db.Exec(t, `INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity) VALUES ('', 'token', 'hooks', 1), ('', 'tokens', 'stripe', 1), ('', 'tokens', 'hook', 1e9);
		ALTER TABLE weir.outbox ADD CONSTRAINT mine CHECK (tenant_key <> 'acme') NOT VALID;
		UPDATE weir.thresholds SET quantity = 900 WHERE tenant_key = 'acme'`)
	pgtest.Eventually(t, time.Minute, func() (err error) {
		return db.Pool().QueryRow(t.Context(), `SELECT FROM weir.gauges WHERE problem IS NOT NULL`).Scan()
	})
	c.run("doctor").wants(exitFindings, `the meter "token", which isn't configured`, "the lane stripe, which takes only usage",
		"the lane hook, which no relay has", `constraint "mine"`)
}

// A relay adds up a tenant's usage of two databases, for HTTP and for a threshold. With a meter of max, it looks for
// the first threshold after seconds instead of a minute.
func TestLimitsOfSeveralDatabases(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	for _, db := range []*pgtest.DB{eu, us} {
		db.Exec(t, limitPeriod+`; INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity) VALUES ('', 'tokens', 'hooks', 100);
			INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('acme', 'tokens', 60)`)
	}
	_, stripe := sharedAccount(t)
	hook, bodies := limitHook(t)
	address := "127.0.0.1:" + freePort(t)
	config := saved(t.TempDir(), "weir.yaml", fmt.Sprintf(`
databases: {eu: {url: %q, poll: true}, us: {url: %q, poll: true}}
lanes:
  stripe: {stripe: {key: sk_test_weir, url: %q}}
  hooks: {type: webhook, webhook: {url: %q, networks: [127.0.0.1/32]}}
usage: {meters: {tokens: {}, seats: {aggregate: max, repeat: false, event: tokens}}, ingest: {listen: %q}}
http: {listen: "off"}
`, eu.URL(), us.URL(), stripe, hook, address))
	serves(t, config, "WEIR_USAGE_INGEST_TOKEN="+strings.Repeat("0123456789abcdef", 2), limitSecret)
	for _, path := range []string{"", "/databases/us"} {
		comesToAnswer(t, "GET", "http://"+address+path+"/v1/usage/so-far?tenant=acme&meter=tokens", "", 200, `"total":"120"`)
	}
	if got := nextBody(t, bodies); got["tenant"] != "acme" || got["step"] != "100" {
		t.Errorf("got %v", got)
	}
}
