package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// One run counts raw usage, sends its windows and the other items, and ends. The next one bills nothing again.
func TestRunOnce(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	s := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	configure(t, c, "usage: {meters: {api: {event: tokens}}}\n")
	happens(t, db, time.Now().UTC().Truncate(time.Hour).Add(-2*time.Hour), "api", "1.5", "2.5")
	happens(t, db, time.Now().Add(time.Minute), "api", "100") // its window is still open
	enqueueUsage(t, db, "a", `{"meter": "tokens"}`)
	c.run("run", "--once").wants(exitOK, "accepted=2 retried=0")
	c.run("run", "--once").wants(exitOK, "accepted=0 retried=0")
	if u := s.Usage(); len(u) != 1 || u[0].Value.String() != "5" || u[0].Events != 2 {
		t.Errorf("Stripe bills %+v", u)
	}
}

// A scheduled job fails if usage isn't billed, and still sends what it can.
func TestRunOnceFails(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	happens(t, db, time.Now().Add(-2*time.Hour), "api", "1")
	enqueueUsage(t, db, "a", `{"meter": "tokens"}`)
	c.run("run", "--once").wants(exitFailed, "accepted=1", "add usage.meters")

	configure(t, c, "usage: {meters: {api: {event: tokens}}}\n")
	db.Exec(t, `ALTER TABLE weir.windows ADD CONSTRAINT never CHECK (false)`)
	c.run("run", "--once").wants(exitFailed, "weir: usage isn't counted", "never")
}

func TestRunOnceReadsSubscriptions(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	configure(t, c, "lanes: {stripe: {type: null}}\nsubscriptions: {orders: {}}\n")
	db.Exec(t, `
CREATE TABLE public.orders (id int PRIMARY KEY, weir_orders xid8 NOT NULL DEFAULT pg_current_xact_id());
CREATE INDEX ON public.orders (weir_orders) WHERE weir_orders > '0';
CREATE VIEW weir.subscription_orders AS
SELECT id AS key, weir_orders AS xact, 't' AS tenant_key, 'order:' || id AS subject_ref, 'test' AS mode, '1' AS mapping_version, '{}'::jsonb AS payload
  FROM public.orders;
SELECT weir.subscribe('orders')`)
	db.Exec(t, `INSERT INTO public.orders VALUES (1), (2)`)
	c.run("run", "--once").wants(exitOK, "accepted=2")
}

// A single item shows an outage too. A secret that the provider repeats in its response isn't stored.
func TestRunOnceInAnOutage(t *testing.T) {
	t.Parallel()
	const token = "abcdef123456ghijkl"
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "can't look up "+token, http.StatusServiceUnavailable)
	}))
	defer receiver.Close()
	c, db := onDatabase(t)
	configure(t, c, fmt.Sprintf("lanes: {hook: {type: webhook, webhook: {url: %q, token_file: %q, networks: [127.0.0.0/8]}}}\n", receiver.URL, saved(t.TempDir(), "token", token)))
	db.Exec(t, `SELECT weir.enqueue('t', 'r', 'test', '1', '{}', exporter => 'hook')`)
	c.run("run", "--once").wants(exitFailed, "lane hook")
	var stored string
	err := db.Pool().QueryRow(t.Context(), `SELECT last_error FROM weir.deliveries`).Scan(&stored)
	if err != nil || !strings.Contains(stored, "can't look up") || strings.Contains(stored, token) {
		t.Errorf("got %q, %v", stored, err)
	}
	c.run("abandon", "--exporter", "hook", "--tenant", "").wants(exitUsage, "is empty")
}
