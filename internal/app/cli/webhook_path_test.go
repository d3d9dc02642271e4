package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Whoever knows a webhook's address can post to it, so no output and no table has its path or its query.
func TestWebhookPathStaysSecret(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Ce-Subject") == "refused" {
			http.Error(w, "Cannot POST "+r.RequestURI, http.StatusBadRequest)
		}
	}))
	t.Cleanup(server.Close)
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off", "WEIR_LOG_LEVEL=debug")
	sendTo := func(path string) {
		const lane = "lanes: {events: {type: webhook, webhook: {url: %q, format: cloudevents_binary, networks: [127.0.0.0/8]}}}"
		configure(t, c, fmt.Sprintf(lane, server.URL+path))
	}
	check := func(commands ...string) {
		t.Helper()
		for _, command := range commands {
			if got := c.run(strings.Fields(command)...); strings.Contains(got.stdout+got.stderr, "HUSH") {
				t.Errorf("weir %s shows the secret:\n%s%s", command, got.stdout, got.stderr)
			}
		}
	}
	sendTo("/services/HUSH1?key=HUSH234")
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
		VALUES ('refused', 'order:1', 'events', 'live', '1', '{}'), ('acme', 'order:2', 'events', 'live', '1', '{}')`)
	check("run --once", "config show", "config show --json", "show 1", "queue")
	c.run("show", "1").wants(exitOK, "Cannot POST")

	sendTo("/services/HUSH5")
	check("run --once", "status", "status --json", "doctor", "adopt --lane events")
	c.run("adopt", "--lane", "events").wants(exitOK, "send no live items")

	var stored string
	must(db.Pool().QueryRow(t.Context(), `
SELECT string_agg(query_to_xml(format('SELECT t::text FROM weir.%I t', tablename), true, false, '')::text, '')
  FROM pg_tables WHERE schemaname = 'weir'`).Scan(&stored))
	if at := strings.Index(stored, "HUSH"); at >= 0 {
		t.Errorf("a table has the secret: %s", stored[max(0, at-200):at])
	}
}
