package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// webhookLanes returns a program whose lanes send to a receiver that takes everything. Each lane has a delivered item.
// settings has each lane's further settings, by its name.
func webhookLanes(t *testing.T, settings map[string]string) (*cli, *pgtest.DB) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(server.Close)
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
	text := "lanes:\n"
	for name, more := range settings {
		text += fmt.Sprintf("  %s: {type: webhook, webhook: {url: %q, envelopes: true, networks: [127.0.0.0/8]}, %s}\n",
			name, server.URL, more)
		db.Exec(t, enqueuePayload, name, "first", `{"tokens": 25000}`)
	}
	configure(t, c, text)
	c.run("run", "--once").wants(exitOK)
	return c, db
}

const enqueuePayload = `
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
VALUES ($1, 'acme', $2, 'test', '1', $3::text::jsonb)`

// The relay has ended, and the operator's settings don't say that the lane bills.
func TestDatabaseKnowsThatALaneBills(t *testing.T) {
	t.Parallel()
	c, _ := webhookLanes(t, map[string]string{"tokens": "bills: true"})
	configure(t, c, "lanes: {tokens: {type: webhook, webhook: {url: 'http://127.0.0.1:1', networks: [127.0.0.0/8]}}}")
	c.run("replay", "--lane", "tokens").wants(exitUsage, "lane tokens carries usage")
	c.run("replay", "--since", "1h").wants(exitUsage, "would bill twice")
	c.run("replay", "1").wants(exitFindings, "would bill twice", "all of these items are left out")
	c.run("pause", "tokens").wants(exitOK, "The lane carries usage")
	if shown := c.run("show", "1").wants(exitOK).stdout; strings.Contains(shown, "weir replay") {
		t.Errorf("weir show offers a replay:\n%s", shown)
	}

	configure(t, c, "")
	c.run("replay", "--lane", "tokens").wants(exitUsage, "lane tokens carries usage")
	c.run("pause", "tokens").wants(exitOK, "The lane carries usage")
}

func TestLaneThatBillsKeepsIdentities(t *testing.T) {
	t.Parallel()
	c, db := webhookLanes(t, map[string]string{"tokens": "bills: true", "events": ""})
	db.Exec(t, `
INSERT INTO weir.relays (owner, version, started_at, lanes)
VALUES ('r', '1', now(), '{"tokens": {"type": "kafka"}, "events": {"type": "kafka"}}');
SELECT set_config('weir.forget_identities', 'true', true);
WITH removed AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox`)
	finds(t, db, `SELECT string_agg(exporter, ' ') FROM weir.removed_items`, "tokens")

	check := []string{"config", "check", "--set", "lanes.tokens.remove=accepted", "--set"}
	c.run(append(check, "lanes.tokens.keep=1h")...).wants(exitUsage, "lanes.tokens.keep", "24h")
	c.run(append(check, "lanes.tokens.forget_identities=true")...).wants(exitUsage, "billed twice")
}
