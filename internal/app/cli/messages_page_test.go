package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
)

// envelopeTable makes an envelope of each new row of a table with a mark.
const envelopeTable = `
CREATE TABLE public.events (
    id bigserial PRIMARY KEY, account text, headers jsonb, body bytea,
    weir_events xid8 NOT NULL DEFAULT pg_current_xact_id());
CREATE INDEX ON public.events (weir_events) WHERE weir_events > '0';

CREATE VIEW weir.subscription_events AS
SELECT id AS key, weir_events AS xact, 'events' AS exporter,
       account AS tenant_key, 'event:' || id AS subject_ref, 'test' AS mode, '1' AS mapping_version,
       jsonb_build_object('weir_headers', headers,
                          'weir_content_type', 'application/x-protobuf',
                          'weir_body_base64', encode(body, 'base64')) AS payload
  FROM public.events;
SELECT weir.subscribe('events');`

func enqueueEnvelope(ctx context.Context, tx pgx.Tx, body []byte) error {
	_, err := outbox.Enqueue(ctx, tx, outbox.Item{
		Exporter: "events", TenantKey: "acme", SubjectRef: "order:18", Mode: "test", MappingVersion: "1",
		Payload: outbox.Envelope{
			Headers:     map[string]string{"Correlation-Id": "c-18"},
			ContentType: "application/x-protobuf",
			Body:        body, // a []byte, as from proto.Marshal
		},
	})
	return err
}

// The examples of docs/destinations/messages.md bring their headers and bytes to a receiver. So do envelopes from Go and
// from a table.
func TestMessagesPage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	page := repository + "/docs/destinations/messages.md"
	secrets := blocks(t, page, "## Headers for every message")[0].text
	key := strings.Fields(secrets)[1]
	var bodies sync.Map // by correlation id
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		h := r.Header
		if h.Get("X-Api-Key") != key || h.Get("X-Environment") != "production" || h.Get("Content-Type") != "application/x-protobuf" {
			t.Errorf("got %v", h)
		}
		body, _ := io.ReadAll(r.Body)
		bodies.Store(h.Get("Correlation-Id"), string(body))
	}))
	t.Cleanup(server.Close)
	arrives := func(id string, want []byte) {
		t.Helper()
		pgtest.Eventually(t, time.Minute, func() error {
			if got, _ := bodies.Load(id); got != string(want) {
				return fmt.Errorf("%s: got %q", id, got)
			}
			return nil
		})
	}

	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off", "WEIR_LANES_EVENTS_NETWORKS=127.0.0.0/8")
	here := strings.NewReplacer("https://example.com", server.URL,
		"/run/secrets/events-headers", saved(t.TempDir(), "headers", secrets))
	steps := blocks(t, page, "## Your own headers and bytes")
	configure(t, c, here.Replace(steps[0].text)+"subscriptions: {events: {}}")
	db.Exec(t, envelopeTable)

	// The first envelope comes before the setting.
	db.Exec(t, steps[1].text)
	c.run("run", "--once", "--set", "lanes.events.webhook.envelopes=false")
	preview := c.run("requeue", "--reason-code", "envelopes_off").wants(exitOK, "Would requeue 1 item").stdout
	c.run("requeue", "--yes", "--token", tokenIn(preview), "--reason", "switched on").wants(exitOK)

	c.relay()
	short := []byte{0x08, 0x11, 0x10, 0x00}
	long := bytes.Repeat([]byte{0xff, 0x00, '\n'}, 100) // Postgres breaks its Base64 into lines
	must(pgx.BeginFunc(t.Context(), db.Pool(), func(tx pgx.Tx) error { return enqueueEnvelope(t.Context(), tx, long) }))
	db.Exec(t, `INSERT INTO public.events (account, headers, body) VALUES ('acme', '{"Correlation-Id": "c-19"}', '\x08111000');`)
	arrives("c-17", short)
	arrives("c-18", long)
	arrives("c-19", short)

	db.Exec(t, `INSERT INTO public.events (account, headers, body) VALUES ('acme', '{"Host": "x"}', $1)`, long)
	var id int64
	pgtest.Eventually(t, time.Minute, func() error {
		return db.Pool().QueryRow(t.Context(), `SELECT id FROM weir.deliveries WHERE state = 'quarantined'`).Scan(&id)
	})
	said := c.run("show", arg(id)).wants(exitOK, "header_reserved", `the header "Host"`).stdout
	const advised = "replace --state quarantined --reason-code header_reserved --payload"
	c.run("queue").wants(exitOK, advised)
	c.yes(append(strings.Fields(advised), `{"weir_headers": {"Correlation-Id": "c-20"}}`, "--reason", "renamed")...).wants(exitOK)
	arrives("c-20", long)

	said += c.run("config", "show", "--set", "lanes.events.webhook.secret_headers_file=",
		"--set", "lanes.events.webhook.secret_headers="+secrets).wants(exitOK, "X-Environment: production").stdout
	said += c.run("doctor", "--offline").stdout
	const warning = "depends on the time"
	if strings.Contains(said, key) || strings.Contains(said, warning) {
		t.Errorf("got the secret, or a false warning:\n%s", said)
	}
	view := regexp.MustCompile(`VIEW[^;]*`).FindString(envelopeTable)
	db.Exec(t, "CREATE OR REPLACE "+view+" WHERE (headers ->> 'at')::timestamptz <= now()")
	if said := c.run("doctor", "--offline").stdout; !strings.Contains(said, warning) {
		t.Errorf("doctor doesn't warn:\n%s", said)
	}
}

// After a bad deploy, weir replace and the step that it names bring every message.
func TestReplaceNamesUncertainMessages(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, uncertain := range []int{2, 21} { // named by their ids, and by a filter
		var fixed atomic.Bool
		var arrived atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			switch {
			case fixed.Load():
				arrived.Add(1)
			case bytes.Contains(body, []byte("true")):
				w.WriteHeader(http.StatusConflict) // it may still be processed
			default:
				w.WriteHeader(http.StatusBadRequest)
			}
		}))
		t.Cleanup(server.Close)
		c, db := onDatabase(t)
		c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
		configure(t, c, fmt.Sprintf("lanes: {events: {type: webhook, webhook: {url: %q, repeat: false, networks: [127.0.0.0/8]}}}", server.URL))
		db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 't' || n, 'm', 'events', 'test', '1', jsonb_build_object('slow', n > 3) FROM generate_series(1, 3 + $1::int) n`, uncertain)
		c.run("run", "--once")
		fixed.Store(true)

		if said := c.run("replace", "--tenant", "t1").stdout; strings.Contains(said, "uncertain") {
			t.Errorf("the preview names other tenants' messages:\n%s", said)
		}
		said := c.run("queue").wants(exitOK, "--reason-code http_409 --as pending").stdout + c.run("show", "4").stdout
		said += c.run("replace", "4").wants(exitFindings, "weir recover 4 --as pending").stdout
		named := fmt.Sprintf("%d uncertain messages (4, 5", uncertain)
		preview := c.run("replace", "--reason-code", "http_400").wants(exitOK, "Would replace 3 items", named, "may have arrived").stdout
		c.run("replace", "--yes", "--token", tokenIn(preview), "--reason", "fixed").wants(exitOK, "replaced 3 items", named)
		c.run("replace", "--reason-code", "http_400").wants(exitOK, "Nothing to do", named)

		step := regexp.MustCompile(`recover .* --as pending`).FindString(preview)
		second := c.run(strings.Fields(step)...).wants(exitOK).stdout
		yes := []string{"recover", "--yes", "--token", tokenIn(second), "--reason", "fixed"}
		c.run(yes...).wants(exitUsage, "delivered twice")
		c.run(append(yes, "--may-bill-twice")...).wants(exitOK)
		c.run("run", "--once")
		if got := arrived.Load(); got != int64(3+uncertain) {
			t.Errorf("%d of %d messages have arrived", got, 3+uncertain)
		}
		said = strings.ReplaceAll(said+preview+second, "--may-bill-twice", "")
		if word := regexp.MustCompile(`bill|Stripe|sums|METER`).FindString(said); word != "" {
			t.Errorf("the advice says %q:\n%s", word, said)
		}
	}
}
