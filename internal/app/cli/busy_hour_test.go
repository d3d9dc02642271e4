package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// busyHour is a past hour whose windows make many items, at a provider that can drop them.
type busyHour struct {
	*billing
	metronome *metronome.Sandbox // nil at Stripe
	drops     atomic.Bool        // the provider accepts events, and forgets them
}

// atBothProviders runs a test at Stripe and at Metronome.
func atBothProviders(t *testing.T, test func(*testing.T, *busyHour)) {
	pgtest.Long(t)
	t.Parallel()
	for _, provider := range []string{"stripe", "metronome"} {
		t.Run(provider, func(t *testing.T) { test(t, newBusyHour(t, provider, 3*time.Hour)) })
	}
}

// newBusyHour has the customers cus_1 to cus_3. At Stripe, their daily subscriptions began two hours before the hour.
func newBusyHour(t *testing.T, provider string, ago time.Duration) *busyHour {
	hour := time.Now().UTC().Truncate(time.Hour).Add(-ago)
	b := &busyHour{billing: &billing{hour: hour}}
	b.cli, b.db = onDatabase(t)
	customers := []string{"cus_1", "cus_2", "cus_3"}
	var keeps, forgets http.Handler
	var lane string
	if provider == "stripe" {
		meters := []sandbox.Meter{{EventName: "tokens"}}
		b.sandbox = sandbox.New(sandbox.Config{Meters: meters, Start: hour.Add(-2 * time.Hour)})
		b.subscribe(customers...)
		b.sandbox.SetTime(time.Now())
		keeps = b.sandbox.Handler()
		forgets = sandbox.New(sandbox.Config{Meters: meters}).Handler()
		lane = "stripe: {url: %q, key: sk_test_weir}"
	} else {
		config := metronome.Config{Aliases: customers, Metrics: []metronome.Metric{metronome.Summing("tokens")}, SearchesPerMinute: 1000}
		b.metronome = metronome.New(config)
		keeps = b.metronome
		forgets = metronome.New(config)
		lane = "type: metronome, metronome: {url: %q, mode: test, token: " + metronome.Token + "}"
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b.drops.Load() && (r.URL.Path == "/v1/ingest" || r.URL.Path == "/v1/billing/meter_events") {
			forgets.ServeHTTP(w, r)
		} else {
			keeps.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	// The relays' rounds compare nothing within this grace, so the test decides when sums are compared.
	configure(t, b.cli, fmt.Sprintf(`
lanes: {%s: {%s}}
http: {listen: 'off'}
relay: {poll_interval: 20ms}
replication: {enabled: false}
reconcile: {grace: 48h}
usage: {interval: 10ms, meters: {tokens: {lane: %[1]s, grace: 1ms, dimensions: [model]}}}
`, provider, fmt.Sprintf(lane, server.URL)))
	return b
}

// relay runs a relay during work, and until all usage is sent. It returns the relay's log.
func (b *busyHour) relay(work func()) string {
	b.t.Helper()
	ctx, stop := context.WithCancel(b.t.Context())
	defer stop()
	done := make(chan *result, 1)
	go func() { done <- b.runContext(ctx, "run") }()
	work()
	b.awaitSent()
	stop()
	return (<-done).wants(exitOK).stderr
}

// send sends what the windows still owe.
func (b *busyHour) send() {
	b.t.Helper()
	b.relay(func() {})
}

func (b *busyHour) await(condition string) {
	b.t.Helper()
	pgtest.Eventually(b.t, time.Minute, func() error {
		var holds bool
		err := b.db.Pool().QueryRow(b.t.Context(), "SELECT ("+condition+") IS TRUE").Scan(&holds)
		if err == nil && !holds {
			return fmt.Errorf("not yet: %s", condition)
		}
		return err
	})
}

func (b *busyHour) awaitSent() {
	b.t.Helper()
	b.await(`(SELECT sum(rows) = (SELECT count(*) FROM weir.usage) AND bool_and(total = emitted) FROM weir.windows)
		AND NOT EXISTS (SELECT FROM weir.deliveries WHERE open)`)
}

// use has each series, written as customer/model, send so many items of a value. It needs a relay.
func (b *busyHour) use(items, value int, series ...string) {
	b.t.Helper()
	for range items {
		b.db.Exec(b.t, `
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
SELECT split_part(s, '/', 1), 'tokens', $2, $3, jsonb_build_object('model', split_part(s, '/', 2))
  FROM unnest($1::text[]) s`, series, value, b.hour.Add(40*time.Minute))
		b.awaitSent()
	}
}

// lose gives the provider the next items of a series, as a history did whose commits were lost within the hour.
func (b *busyHour) lose(items, value int, series string) {
	b.t.Helper()
	customer, model, _ := strings.Cut(series, "/")
	at := b.hour.Add(30 * time.Minute)
	for i := 1; i <= items; i++ {
		var identifier string
		err := b.db.Pool().QueryRow(b.t.Context(), `
SELECT 'weir_' || encode(weir.identity(w.tenant_key, 'window', ref || '/' || (w.revision + $3), address ->> 'lane',
                                       address ->> 'account', address ->> 'mode', mapping_version), 'hex')
  FROM weir.windows w, weir.address(w)
 WHERE w.tenant_key = $1 AND w.dimensions::jsonb ->> 'model' = $2`, customer, model, i).Scan(&identifier)
		if err != nil {
			b.t.Fatal(err)
		}
		b.receive(identifier, customer, model, value, at)
	}
	b.db.Exec(b.t, `
SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = '`+at.Format(time.RFC3339)+`'`)
	b.db.Exec(b.t, `UPDATE weir.home SET gaps = gaps + tstzmultirange(tstzrange($1, $2))`, at, at.Add(time.Minute))
}

// receive gives the provider an event that no relay has sent.
func (b *busyHour) receive(identifier, customer, model string, value int, at time.Time) {
	b.t.Helper()
	if b.metronome != nil {
		event := metronome.Event{TransactionID: identifier, CustomerID: customer, EventType: "tokens", Timestamp: at,
			Properties: map[string]string{"value": fmt.Sprint(value), "model": model}}
		if err := b.metronome.Add(event); err != nil {
			b.t.Fatal(err)
		}
		return
	}
	form := url.Values{"event_name": {"tokens"}, "identifier": {identifier}, "timestamp": {fmt.Sprint(at.Unix())},
		"payload[stripe_customer_id]": {customer}, "payload[value]": {fmt.Sprint(value)}, "payload[model]": {model}}
	request := httptest.NewRequest(http.MethodPost, "/v1/billing/meter_events", strings.NewReader(form.Encode()))
	request.SetBasicAuth("sk_test_weir", "")
	response := httptest.NewRecorder()
	b.sandbox.Handler().ServeHTTP(response, request)
	if response.Code != http.StatusOK {
		b.t.Fatal(response.Body)
	}
}

// dropping has the provider forget the events that it accepts during work.
func (b *busyHour) dropping(work func()) {
	b.drops.Store(true)
	defer b.drops.Store(false)
	work()
}

// person returns the program as a person runs it once the provider's sums are complete.
func (b *busyHour) person() *cli {
	later := *b.cli
	later.env = override(b.env, []string{"WEIR_RECONCILE_GRACE=1us"})
	return &later
}

// wait lets some time pass for the recorded drifts.
func (b *busyHour) wait(d time.Duration) {
	b.db.Exec(b.t, `
UPDATE weir.drifts
   SET found_at = found_at - $1::interval, checked_at = checked_at - $1, next_check_at = next_check_at - $1`, d)
}

// compareTwice compares the sums twice, with a day in between.
func (b *busyHour) compareTwice() *result {
	b.person().run("reconcile", "--apply")
	b.wait(24 * time.Hour)
	return b.person().run("reconcile", "--apply")
}

// bills checks what the provider has counted for each customer.
func (b *busyHour) bills(want string) {
	b.t.Helper()
	var got string
	if b.metronome == nil {
		got = fmt.Sprint(billed(b.sandbox))
	} else {
		got = b.metronomeSums(func(e metronome.Event) string { return e.CustomerID })
	}
	if got != "map["+want+"]" {
		b.t.Errorf("the provider has %s, want %s", got, want)
	}
}

func (b *busyHour) metronomeSums(key func(metronome.Event) string) string {
	sums := map[string]int{}
	for _, e := range b.metronome.Ledger() {
		value, err := strconv.Atoi(e.Properties["value"])
		if err != nil {
			b.t.Fatal(err)
		}
		sums[key(e)] += value
	}
	return fmt.Sprint(sums)
}
