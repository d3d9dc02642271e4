package drill

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const messageSettings = `
http: {listen: "off"}
lanes:
  hooks:
    type: webhook
    order: per_key
    remove: accepted
    keep: 7d
    webhook: {token: only-for-a-test, url: %q, networks: [127.0.0.1/32]}
subscriptions:
  events:
    table: public.events
    order_by: id
    order_key: tenant
    after_move: delete
    items:
      hooks: {mode: test}
`

const eventsSQL = `
CREATE TABLE events (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, tenant text NOT NULL,
                     payload jsonb NOT NULL DEFAULT '{}', created_at timestamptz NOT NULL DEFAULT now())`

// auditSQL adds a trigger that names its table without a schema, and so fails in a move.
const auditSQL = `
CREATE TABLE audit (id bigint);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (OLD.id); RETURN NULL; END';
CREATE TRIGGER audit AFTER DELETE ON events FOR EACH ROW EXECUTE FUNCTION audit()`

// An ordinary audit trigger stops every row of an outbox table, in a deployment that only relays messages.
func TestStalledOutboxTablePages(t *testing.T) {
	pgtest.Long(t)
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Skip("needs prometheus: apt-get install prometheus")
	}
	var received atomic.Int64
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Webhook-Id") != "" {
			received.Add(1)
		}
	}))
	t.Cleanup(receiver.Close)
	d := &deployment{t: t, program: buildProgram(t), dir: t.TempDir(), began: time.Now()}
	d.write("weir.yaml", fmt.Sprintf(messageSettings, receiver.URL))
	d.install(eventsSQL)
	d.startRelay(0)
	d.startRelay(1)
	d.startPrometheus()
	const pages = `ALERTS{severity="page", alertstate="firing"}`

	d.exec(owner, auditSQL, `INSERT INTO events (tenant) SELECT i % 6 FROM generate_series(1, 600) i`)
	d.await(firesWithin, func() error { return d.query(pages, "code", "subscription.held") })
	if received.Load() != 0 {
		t.Errorf("%d events have arrived", received.Load())
	}
	d.says("status", `^(Some e|E)vents .* now\.\nNot all events are delivered`, `hooks( +0)+ +\d+m`)
	d.says("top", `rows wait in public.events`)
	d.says("subscriptions", `"audit" does not exist`)

	d.exec(owner, `ALTER FUNCTION audit SET search_path = public, pg_temp`)
	const slow = `sum(weir_commit_to_send_seconds_count) == 600 and sum(weir_commit_to_send_seconds_bucket{le=~"60(.0)?"}) == 0`
	d.await(endsWithin, func() error { return d.query(slow, "", "") })
	d.await(endsWithin, func() error { return d.query(pages, "") })
	d.says("status", `^Events flow\. Nothing needs you\.\nAll events are delivered\.`)
	if received.Load() != 600 {
		t.Errorf("%d of 600 events have arrived", received.Load())
	}
}

var billingWords = regexp.MustCompile(`(?i)bill|invoice|usage|provider|stripe|act within`)

// says waits until an operator's command prints all patterns. It must not speak of bills.
func (d *deployment) says(command string, patterns ...string) {
	d.t.Helper()
	var out string
	d.await(time.Minute, func() error {
		var err error
		out, err = d.weir(operator, command) // it may end with findings
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(out) {
				return fmt.Errorf("want %s in:\n%s\n%v", pattern, out, err)
			}
		}
		return nil
	})
	d.t.Logf("weir %s:\n%s", command, out)
	if word := billingWords.FindString(out); word != "" {
		d.t.Errorf("weir %s says %q", command, word)
	}
}
