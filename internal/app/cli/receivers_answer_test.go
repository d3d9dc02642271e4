package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// weir show has the reason that a receiver gives late in its answer, but not the token that it quotes.
func TestReceiversAnswer(t *testing.T) {
	t.Parallel()
	const token = "made-up-7f3a9c1e5b2d"
	const reason = "the field total is missing"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		filler := strings.Repeat("at handler ", 75)
		http.Error(w, filler+token+" "+reason+" "+filler, http.StatusBadRequest)
	}))
	t.Cleanup(server.Close)
	for statuses, wantState := range map[string]string{"[400]": "rejected", "[]": "pending"} {
		c, db := onDatabase(t)
		c.env = append(c.env, "WEIR_HTTP_LISTEN=off", "WEIR_LANES_EVENTS_TOKEN="+token)
		configure(t, c, fmt.Sprintf("lanes: {events: {type: webhook, webhook: {url: %q, networks: [127.0.0.0/8], reject_statuses: %s}}}",
			server.URL, statuses))
		db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
			VALUES ('acme', 'order:17', 'events', 'test', '1', '{}')`)
		c.run("run", "--once")
		c.run("show", "1").wants(exitOK, reason)
		var state, lastError, answer string
		must(db.Pool().QueryRow(t.Context(), `SELECT state, last_error, detail FROM weir.deliveries JOIN weir.attempts ON item_id = id`).
			Scan(&state, &lastError, &answer))
		if state != wantState || len(lastError) > len("http_400: ")+200 || len(answer) > 1000 || strings.Contains(answer, token) {
			t.Errorf("%s: got %s, the last error %q and the answer %q", statuses, state, lastError, answer)
		}
	}
}
