package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// metronomeSite is a database whose lane billing sends to a Metronome with the customer acme.
type metronomeSite struct {
	*cli
	db       *pgtest.DB
	sandbox  *metronome.Sandbox
	settings string
	hour     time.Time
	mute     atomic.Bool // Metronome takes events, but its responses are lost
}

func onMetronome(t *testing.T, more string, metrics ...metronome.Metric) *metronomeSite {
	m := &metronomeSite{sandbox: metronome.New(metronome.Config{Aliases: []string{"acme"}, Metrics: metrics, SearchesPerMinute: 1 << 20}), hour: time.Now().UTC().Truncate(time.Hour).Add(-3 * time.Hour)}
	m.cli, m.db = onDatabase(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.mute.Load() && r.URL.Path == "/v1/ingest" {
			w.WriteHeader(http.StatusBadGateway)
			w = httptest.NewRecorder()
		}
		m.sandbox.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	m.settings = fmt.Sprintf(`
lanes: {billing: {type: metronome, metronome: {url: %q, token: %s, mode: test}}}
http: {listen: 'off'}
relay: {poll_interval: 50ms}
replication: {enabled: false}
reconcile: {grace: 1ms, interval: 100ms, requests_per_hour: 1000000}
`, server.URL, metronome.Token) + more
	configure(t, m.cli, m.settings)
	return m
}

func (m *metronomeSite) enqueue(db *pgtest.DB, ref, customer, meter string, value int) {
	m.t.Helper()
	db.Exec(m.t, `INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('billing', 't', $1, 'test', '1', $2)`,
		ref, fmt.Sprintf(`{"customer": %q, "meter": %q, "value": %d, "timestamp": %d}`, customer, meter, value, m.hour.Unix()))
}

// reaches runs a command again until the items of a database have these states.
func (m *metronomeSite) reaches(db *pgtest.DB, want string, args ...string) {
	m.t.Helper()
	pgtest.Eventually(m.t, time.Minute, func() error {
		var said *result
		if args != nil {
			said = m.run(args...)
		}
		got, err := states(m.t.Context(), db)
		if err == nil && got != want {
			err = fmt.Errorf("got %s, want %s: %+v", got, want, said)
		}
		return err
	})
}

func (m *metronomeSite) confirm(command string, preview *result) *result {
	m.t.Helper()
	return m.run(command, "--yes", "--token", tokenIn(preview.stdout), "--reason", "checked")
}

// Metronome accepts events for unknown customers and event types, but they aren't confirmed.
func TestMetronomeSums(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := onMetronome(t, "", metronome.Summing("tokens"))
	id := m.sandbox.AddCustomer(metronome.Customer{Aliases: []string{"left", "right"}})
	for ref, customer := range map[string]string{"a": "acme", "b": "left", "c": "right", "d": id, "e": "typo"} {
		m.enqueue(m.db, ref, customer, "tokens", 10)
	}
	m.enqueue(m.db, "f", "acme", "unknown", 1)
	if err := m.sandbox.Add(metronome.Event{TransactionID: "x", CustomerID: "acme", EventType: "tokens", Timestamp: m.hour, Properties: map[string]string{"value": "5"}}); err != nil {
		t.Fatal(err)
	}
	m.run("run", "--once").wants(exitOK, "accepted=6")
	m.reaches(m.db, "a accepted, b confirmed, c confirmed, d confirmed, e accepted, f accepted", "reconcile", "--apply")
	m.run("reconcile").wants(exitFindings, "Metronome has 5 more", "no customer with this id or ingest alias", "no billable metric")
	m.run("status").wants(exitOK, "Metronome's sums differ from weir's in 3 hours")
	m.db.Exec(t, `UPDATE weir.drifts SET found_at = now() - interval '1 day'`)
	if r := m.run("doctor").wants(exitFindings, "3 hours of sent usage differ from Metronome's sums"); strings.Contains(r.stdout, "Stripe") {
		t.Errorf("doctor speaks of Stripe:\n%s", r.stdout)
	}
	m.confirm("reconcile", m.run("reconcile", "--customer", "acme", "--meter", "tokens", "--acknowledge").wants(exitOK, "Metronome's surplus of 5")).wants(exitOK)
	var lost string
	if err := m.db.Pool().QueryRow(t.Context(), `SELECT id::text FROM weir.items WHERE subject_ref = 'f'`).Scan(&lost); err != nil {
		t.Fatal(err)
	}
	m.confirm("reconcile", m.run("reconcile", "--meter", "unknown", "--missing", lost).wants(exitOK, "dropped by Metronome")).wants(exitOK)
	m.sandbox.AddCustomer(metronome.Customer{Aliases: []string{"typo"}})
	m.enqueue(m.db, "g", "left", "tokens", 3) // beside what is confirmed under the other names
	m.run("run", "--once").wants(exitOK)
	m.reaches(m.db, "a confirmed, b confirmed, c confirmed, d confirmed, e confirmed, f rejected, g confirmed", "reconcile", "--apply")
}

// A relay confirms the items of all databases by their total, and counts each request.
func TestMetronomeWithSeveralDatabases(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m, other := onMetronome(t, "", metronome.Summing("tokens")), pgtest.Migrated(t)
	m.cli = newCLI(t)
	configure(t, m.cli, m.settings+fmt.Sprintf("databases: {a: {url: %q}, b: {url: %q}}\n", m.db.URL(), other.URL()))
	m.enqueue(m.db, "a", "acme", "tokens", 1)
	m.enqueue(other, "b", "acme", "tokens", 2)
	m.run("run", "--once").wants(exitOK)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan *result, 1)
	go func() { done <- m.runContext(ctx, "run") }()
	m.reaches(m.db, "a confirmed")
	m.reaches(other, "b confirmed")
	stop()
	(<-done).wants(exitOK)
	var spent int
	err := m.db.Pool().QueryRow(t.Context(), `SELECT sum(value::int) FROM weir.reconcilers, jsonb_each_text(spent)`).Scan(&spent)
	if made := m.sandbox.Requests(metronome.Sums, metronome.ListCustomers); err != nil || spent < made {
		t.Errorf("the allowance has %d of %d requests: %v", spent, made, err)
	}
}

// The search tells two uncertain items of one value apart, which no sum can.
func TestMetronomeSearch(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := onMetronome(t, "policy: {max_attempts: 1, backoff_base: 1ms, backoff_max: 1ms}\n", metronome.Summing("tokens"))
	m.enqueue(m.db, "arrived", "acme", "tokens", 7)
	m.mute.Store(true)
	m.reaches(m.db, "arrived uncertain", "run", "--once")
	m.enqueue(m.db, "lost", "acme", "tokens", 7)
	m.sandbox.Refuse(http.StatusBadGateway, metronome.Ingest)
	m.reaches(m.db, "arrived uncertain, lost uncertain", "run", "--once")
	m.mute.Store(false)
	m.sandbox.Refuse(0, metronome.Ingest)

	m.sandbox.Refuse(http.StatusTooManyRequests, metronome.Search)
	m.run("recover").wants(exitOK, "what became of 2 items", "a request to Metronome failed")
	m.sandbox.Refuse(0, metronome.Search)
	var preview *result
	pgtest.Eventually(t, time.Minute, func() bool { // once reconcile.grace is over
		preview = m.run("recover")
		return strings.Contains(preview.stdout, "1 accepted, 1 sent again")
	})
	m.confirm("recover", preview.wants(exitOK, "Metronome recognises")).wants(exitOK)
	m.run("run", "--once").wants(exitOK)
	m.reaches(m.db, "arrived confirmed, lost confirmed", "reconcile", "--apply")
}

// A metric that would bill windows wrongly gets none, unless the token may not read it.
func TestMetronomeMetricsAtTheStart(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	wrong := metronome.Summing("tokens")
	wrong.Aggregation = "MAX"
	m := onMetronome(t, "usage: {meters: {tokens: {lane: billing, grace: 1ms}}}\n", wrong)
	happens(t, m.db, m.hour, "tokens", "80")
	const why = `billable metric "tokens" takes the MAX of value`
	if m.run("run", "--once").wants(exitOK, "takes the MAX of value"); m.sandbox.Len() != 0 {
		t.Error("the window was sent")
	}
	m.run("doctor").wants(exitFindings, why)
	m.sandbox.Refuse(http.StatusForbidden, metronome.ListMetrics, metronome.ListCustomers, metronome.Sums)
	pgtest.Eventually(t, time.Minute, func() error {
		if m.run("run", "--once").wants(exitOK); m.sandbox.Len() != 1 {
			return errors.New("the window wasn't sent")
		}
		return nil
	})
	m.run("doctor").wants(exitOK, "can't verify that Metronome counts the usage of lane billing")
}

// In shadow mode, weir compares its count with what another job has sent to Metronome, and sends nothing.
func TestMetronomeInShadowMode(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := onMetronome(t, "usage: {meters: {tokens: {lane: billing, grace: 1ms, shadow: true}}}\n", metronome.Summing("tokens"))
	id := m.sandbox.AddCustomer(metronome.Customer{Aliases: []string{"cus_1"}})
	happens(t, m.db, m.hour, "tokens", "80")
	if err := m.sandbox.Add(metronome.Event{TransactionID: "job", CustomerID: id, EventType: "tokens", Timestamp: m.hour, Properties: map[string]string{"value": "60"}}); err != nil {
		t.Fatal(err)
	}
	m.run("run", "--once").wants(exitOK, "accepted=0")
	m.run("usage", "compare", "--from", m.hour.Format(time.RFC3339)).wants(exitFindings, "reported 20 less")
}
