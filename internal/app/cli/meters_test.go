package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// metered is a CLI whose relay counts raw usage, and a Stripe whose list of meters can be refused.
type metered struct {
	*cli
	db      *pgtest.DB
	stripe  *sandbox.Sandbox
	hour    time.Time
	refuse  atomic.Int32 // the status with which reads of the meters are answered, or 0
	refused atomic.Int32 // how often they were
}

func newMetered(t *testing.T, cfg sandbox.Config, meters string) *metered {
	t.Helper()
	m := &metered{hour: time.Now().UTC().Truncate(time.Hour).Add(-4 * time.Hour)}
	m.cli, m.db = onDatabase(t)
	m.stripe = withStripe(t, m.cli, cfg)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := int(m.refuse.Load()); status != 0 && r.URL.Path == "/v1/billing/meters" {
			m.refused.Add(1)
			w.WriteHeader(status)
			fmt.Fprint(w, `{"error": {"type": "invalid_request_error", "message": "Not now."}}`)
			return
		}
		m.stripe.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	m.env = override(m.env, []string{"WEIR_STRIPE_URL=" + proxy.URL, "WEIR_STRIPE_RATE=-1", "WEIR_RECONCILE_ENABLED=false", "WEIR_RECONCILE_GRACE=1ms"})
	configure(t, m.cli, "usage: {interval: 10ms, meters: {"+meters+"}}")
	return m
}

// start runs a relay that has checked its account, until stop is called or the test ends.
func (m *metered) start() (stop func()) {
	m.t.Helper()
	ctx, cancel := context.WithCancel(m.t.Context())
	done := make(chan *result, 1)
	go func() { done <- m.runContext(ctx, "run") }()
	stop = sync.OnceFunc(func() { cancel(); (<-done).wants(exitOK) })
	m.t.Cleanup(stop)
	m.until(`SELECT count(*)::text FROM weir.relays`, "1")
	return stop
}

// until waits for a query to return a text.
func (m *metered) until(query, want string) {
	m.t.Helper()
	pgtest.Eventually(m.t, 40*time.Second, func() error {
		var got string
		if err := m.db.Pool().QueryRow(m.t.Context(), query).Scan(&got); err != nil || got == want {
			return err
		}
		return fmt.Errorf("got %q, want %q", got, want)
	})
}

// settled waits for the items to be in these states, with their reasons and numbers.
func (m *metered) settled(want string) {
	m.t.Helper()
	m.until(`SELECT coalesce(string_agg(n || ' ' || what, ', ' ORDER BY what), '')
		FROM (SELECT concat_ws(' ', state, quarantine_reason) AS what, count(*) AS n FROM weir.items WHERE abandoned_at IS NULL GROUP BY 1) s`, want)
}

// rows commits rows of the value 1, in an hour of their own.
func (m *metered) rows(meter string, n int) {
	m.t.Helper()
	m.hour = m.hour.Add(-time.Hour)
	m.db.Exec(m.t, `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT 'cus_1', $1, 1, $2 FROM generate_series(1, $3::int)`, meter, m.hour, n)
}

func (m *metered) seed(meters ...sandbox.Meter) {
	m.t.Helper()
	if err := m.stripe.Seed(sandbox.Seed{Meters: meters}); err != nil {
		m.t.Fatal(err)
	}
}

// bills checks what a sandbox bills, as meters and values.
func bills(t *testing.T, s *sandbox.Sandbox, want string) {
	t.Helper()
	var got []string
	for _, u := range s.Usage() {
		if u.Events > 0 {
			got = append(got, fmt.Sprintf("%s %v", u.Meter, u.Value))
		}
	}
	if got := strings.Join(got, ", "); got != want {
		t.Errorf("Stripe bills %q, want %q", got, want)
	}
}

// readAgain waits until a relay's list of meters is old enough to be read again before a window is sent.
func readAgain(t *testing.T, age time.Duration) {
	t.Helper()
	since := time.Now()
	pgtest.Eventually(t, time.Minute, func() bool { return time.Since(since) > age })
}

var otherMeter = sandbox.Meter{EventName: "other"}

// No window goes to a meter with the wrong formula, whenever that meter was created.
func TestMeterWithWrongFormulaGetsNoWindow(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	right := sandbox.Meter{ID: "mtr_first", EventName: "calls"}
	for name, c := range map[string]struct {
		before    []sandbox.Meter
		aggregate string
		formula   string
	}{
		"created to count":        {[]sandbox.Meter{otherMeter}, "count", sandbox.FormulaCount},
		"created to sum a level":  {[]sandbox.Meter{otherMeter}, "last", "sum"},
		"replaced by one of last": {[]sandbox.Meter{right}, "sum", sandbox.FormulaLast},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMetered(t, sandbox.Config{Meters: c.before}, "calls: {grace: 1ms, repeat: false, aggregate: "+c.aggregate+"}")
			m.start()
			old := right
			old.Status = sandbox.StatusInactive
			m.seed(old, sandbox.Meter{ID: "mtr_second", EventName: "calls", Formula: c.formula})
			readAgain(t, time.Second)
			m.rows("calls", 1000)
			m.settled("1 quarantined meter_formula")
			bills(t, m.stripe, "")
			found := diagnose(m.cli, exitFindings)
			expect(t, found, "lane stripe", doctor.Fail, "has the formula "+c.formula)
			expect(t, found, "bills", doctor.Fail, "1 item is quarantined")
			m.run("requeue", "1").wants(exitOK, "would be quarantined again", "has the formula "+c.formula)
		})
	}
}

// A relay that counts nothing itself checks windows by the aggregate with which they were counted.
func TestRelayWithoutMetersChecksWindows(t *testing.T) {
	t.Parallel()
	m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "calls", Formula: sandbox.FormulaLast}}}, "")
	m.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('calls', 'sum', 'test')`)
	m.db.Exec(t, `SELECT weir.enqueue('cus_1', 'usage/calls/2026-03-01T12:00:00Z/2026-03-01T13:00:00Z/1', 'test', '1',
		jsonb_build_object('customer', 'cus_1', 'meter', 'calls', 'value', 5, 'timestamp', $1::bigint), subject_kind => 'window')`, m.hour.Unix())
	m.start()
	m.settled("1 quarantined meter_formula")
	bills(t, m.stripe, "")
}

// If Stripe doesn't list its meters at the start, windows wait for the list. A key that may not read it still delivers.
func TestWindowsWaitForTheFormula(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	t.Run("Stripe is in trouble", func(t *testing.T) {
		t.Parallel()
		m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "calls", Formula: sandbox.FormulaCount}}}, "calls: {grace: 1ms}")
		m.refuse.Store(http.StatusServiceUnavailable)
		m.start()
		m.rows("calls", 1000)
		m.until(`SELECT coalesce(min(split_part(last_error, ':', 1)), '') FROM weir.items`, "meters_unread")
		m.refuse.Store(0)
		m.settled("1 quarantined meter_formula")
		bills(t, m.stripe, "")
	})
	t.Run("the key may not read", func(t *testing.T) {
		t.Parallel()
		m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "calls"}}}, "calls: {grace: 1ms}")
		m.refuse.Store(http.StatusForbidden)
		m.start()
		for range 20 {
			m.rows("calls", 50)
		}
		m.settled("20 accepted")
		bills(t, m.stripe, "calls 1000")
		if n := m.refused.Load(); n > 5 {
			t.Errorf("the meters were asked for %d times", n)
		}
	})
}

// A negative value takes nothing back from a meter that counts events, or keeps the last value.
func TestCorrectionNeedsAMeterThatSums(t *testing.T) {
	t.Parallel()
	m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{
		{EventName: "calls", Formula: sandbox.FormulaCount}, {EventName: "seats", Formula: sandbox.FormulaLast}, {EventName: "tokens"},
	}}, "")
	for meter, value := range map[string]int{"calls": 1, "seats": 3, "tokens": 3} {
		enqueueUsage(t, m.db, meter, fmt.Sprintf(`{"meter": %q, "value": %d}`, meter, value))
		enqueueUsage(t, m.db, meter+" back", fmt.Sprintf(`{"meter": %q, "value": -1}`, meter))
	}
	m.start()
	m.settled("4 accepted, 2 quarantined meter_formula")
	bills(t, m.stripe, "calls 1, seats 3, tokens 2")
}

// doctor misses a meter of usage.meters, weir usage meters creates it, and the running relay bills and reconciles it.
func TestMissingMeterIsCreatedAndReconciled(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{otherMeter}},
		"other: {grace: 1ms}, calls: {grace: 1ms, aggregate: count}, level: {grace: 1ms, aggregate: last, repeat: false, event: seats}")
	m.env = override(m.env, []string{"WEIR_RECONCILE_ENABLED=true", "WEIR_RECONCILE_INTERVAL=50ms", "WEIR_RECONCILE_REQUESTS_PER_HOUR=1000000"})
	expect(t, diagnose(m.cli, exitFindings), "lane stripe", doctor.Fail, "meter calls: the account has no meter")
	m.start()
	m.rows("other", 1)
	m.settled("1 confirmed") // so the reconciler has seen the meters
	m.run("usage", "meters").wants(exitFindings, "Stripe lacks 2 meters. Nothing was changed.")
	m.run("usage", "meters", "--apply").wants(exitOK, "Created 2 meters")
	if r := m.run("usage", "meters", "--apply").wants(exitOK); strings.Contains(r.stdout, "reated") {
		t.Errorf("the second time:\n%s", r.stdout)
	}
	readAgain(t, 4*time.Second)
	m.rows("calls", 1000)
	m.rows("level", 7)
	m.settled("3 confirmed")
	bills(t, m.stripe, "calls 1000, other 1, seats 1")
	// Doctor shows the relay's latest report, which names the missing meters until the relay writes the next one.
	pgtest.Eventually(t, 30*time.Second, func() bool { return m.run("doctor").code == exitOK })
}

// weir usage meters --apply uses the lane's payload keys, and leaves alone what it can't mend by creating.
func TestUsageMetersChangesNoMeter(t *testing.T) {
	t.Parallel()
	m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{
		{EventName: "counts", Formula: sandbox.FormulaCount}, {EventName: "off", Status: sandbox.StatusInactive},
	}}, "")
	configure(t, m.cli, `
usage: {meters: {counts: {}, "off": {}, a: {event: shared}, b: {event: shared, aggregate: last}, chat: {feature: chat}}}
lanes: {stripe: {stripe: {mapping: {version: "1", features: {chat: {meter: tokens, value_key: amount}}}}}}`)
	var got []struct{ Meter, Status string }
	m.run("usage", "meters", "--apply", "--json").wants(exitFindings).json(&got)
	if want := "[{a wrong} {b wrong} {chat created} {counts wrong} {off wrong}]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
	m.run("usage", "meters").wants(exitFindings, "has the formula count", "is deactivated", "can't share a Stripe meter")
	m.refuse.Store(http.StatusForbidden)
	m.run("usage", "meters", "--apply").wants(exitFailed, "may read billing meters")
}

// Stripe's limit on combinations of dimensions holds over all events: across hours, restarts, and removed items.
func TestCombinationsBeyondTheLimitAreQuarantined(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, stream := range []string{"false", "true"} {
		t.Run("stream "+stream, func(t *testing.T) {
			t.Parallel()
			m := newMetered(t, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}}, "")
			m.env = append(m.env, "WEIR_STRIPE_STREAM="+stream)
			models := func(customer string, from, to int) {
				m.hour = m.hour.Add(-time.Hour)
				m.db.Exec(t, `SELECT weir.enqueue('t', concat_ws(' ', $1::text, $4::bigint, n), 'test', '1', jsonb_build_object('customer', $1::text, 'meter', 'tokens',
					'value', 1, 'timestamp', $4::bigint, 'dimensions', jsonb_build_object('model', 'm' || n, 'region', 'eu'))) FROM generate_series($2::int, $3::int) n`,
					customer, from, to, m.hour.Unix())
			}
			models("cus_1", 1, 60)
			stop := m.start()
			m.settled("60 accepted")
			stop()
			m.db.Exec(t, `WITH gone AS (DELETE FROM weir.deliveries RETURNING id) DELETE FROM weir.outbox WHERE id IN (SELECT id FROM gone)`)
			models("cus_1", 51, 101)
			models("cus_2", 101, 101)
			m.start()
			m.settled("51 accepted, 1 quarantined dimension_limit")
			bills(t, m.stripe, "tokens 111")
			expect(t, diagnose(m.cli, exitFindings), "bills", doctor.Fail, "1 item")
			m.yes("replace", "--reason-code", "dimension_limit", "--payload", `{"dimensions": null}`, "--reason", "one price for all").wants(exitOK)
			m.settled("52 accepted")
			bills(t, m.stripe, "tokens 112")
			diagnose(m.cli, exitOK)
		})
	}
}

// If an error report names a batch and not its event, weir doesn't take the failure for somebody else's.
func TestReportNamesABatch(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	address := freeAddress(t)
	m := newMetered(t, sandbox.Config{
		Meters: []sandbox.Meter{{EventName: "tokens"}}, Customers: []sandbox.Customer{{ID: "cus_1"}},
		Behaviour: sandbox.Behaviour{ReportsNameRequests: true},
		Webhooks:  []sandbox.Webhook{{URL: "http://" + address + "/webhooks/stripe/stripe", Secret: "whsec_1"}},
	}, "")
	m.env = append(m.env, "WEIR_STRIPE_STREAM=true", "WEIR_STRIPE_CONCURRENCY=1", "WEIR_HTTP_WEBHOOKS="+address, "WEIR_STRIPE_WEBHOOK_SECRET=whsec_1")
	usage := func(ref, customer string) {
		enqueueUsage(t, m.db, ref, fmt.Sprintf(`{"meter": "tokens", "customer": %q, "timestamp": %d}`, customer, m.hour.Unix()))
	}
	publish := func() { pgtest.Eventually(t, 20*time.Second, func() error { return m.stripe.Publish(t.Context()) }) }
	usage("a", "cus_gone")
	usage("b", "cus_1")
	usage("c", "cus_1")
	m.start()
	m.settled("3 accepted")
	publish()
	bills(t, m.stripe, "tokens 2")
	m.db.Exec(t, `UPDATE weir.suspects SET reported_at = now() - interval '1 day'`)
	expect(t, diagnose(m.cli, exitFindings), "bills", doctor.Fail, "accepted 1 event and dropped")
	m.run("top").wants(exitOK, "accepted 1 event and dropped")

	m.run("reconcile", "--apply").wants(exitFindings, "cus_gone")
	m.yes("reconcile", "--customer", "cus_gone", "--missing", "1", "--reason", "no such customer").wants(exitOK)
	m.confirm("written off", "abandon", "1").wants(exitOK)
	m.run("reconcile", "--apply").wants(exitOK)
	diagnose(m.cli, exitOK)

	usage("alone", "cus_gone") // the key of a single event leads to its item
	m.settled("1 accepted, 2 confirmed")
	publish()
	m.settled("2 confirmed, 1 rejected")
}
