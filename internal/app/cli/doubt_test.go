package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// 80 was sent, a failover loses that commit, and 120 is sent under the same identifier. No destination here reports the
// duplicate, and reconciling is off. Providers with sums end up with 120; for the others, a person is told.
func TestFailoverLeavesItemsInDoubt(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	primary := pgtest.Installed(t, nil)
	if err := migrations.Up(t.Context(), primary.URL("postgres")); err != nil {
		t.Fatal(err)
	}
	standby, err := primary.Standby(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { standby.Stop() }) //nolint:errcheck // it is thrown away
	c := newCLI(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "streamed"}}})
	// This metric drops the usage of the second customer: sending that again would be wrong.
	metric := metronome.Summing("metered")
	metric.Properties = append(metric.Properties, metronome.Filter{Name: "plan", NotIn: []string{"cus_free"}})
	m := metronome.New(metronome.Config{Aliases: []string{"cus_1", "cus_free"}, Metrics: []metronome.Metric{metric}, SearchesPerMinute: 1 << 20})
	server, stream := httptest.NewServer(m), httptest.NewServer(stripe.StreamHandler())
	t.Cleanup(server.Close)
	t.Cleanup(stream.Close)
	configure(t, c, fmt.Sprintf(`
lanes:
  stripe: {stripe: {stream: true, stream_url: %q}}
  billing: {type: metronome, metronome: {url: %q, token: %s, mode: test}}
  other: {type: 'null'}
usage:
  interval: 10ms
  meters:
    streamed: {grace: 1ms}
    metered: {grace: 1ms, lane: billing, dimensions: [plan]}
    unread: {grace: 1ms, lane: other}
reconcile: {enabled: false, grace: 1ms, interval: 100ms, requests_per_hour: 1000000}
`, stream.URL, server.URL, metronome.Token))

	ask := func(on *postgres.Cluster, sql string, args ...any) (text string, err error) {
		conn, err := pgx.Connect(t.Context(), on.URL("postgres"))
		if err != nil {
			return "", err
		}
		defer conn.Close(t.Context())
		return text, conn.QueryRow(t.Context(), sql, args...).Scan(&text)
	}
	has := func(on *postgres.Cluster, want, sql string) func() error {
		return func() error {
			got, err := ask(on, sql)
			if err == nil && got != want {
				err = fmt.Errorf("%s: got %s, want %s", sql, got, want)
			}
			return err
		}
	}
	at := time.Now().UTC().Truncate(time.Hour).Add(-119 * time.Minute)
	use := func(on *postgres.Cluster, customer, meters string, value int) {
		t.Helper()
		if _, err := ask(on, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
			SELECT $1, unnest($2::text::text[]), $3, $4, jsonb_build_object('plan', $1::text) RETURNING ''`, customer, meters, value, at); err != nil {
			t.Fatal(err)
		}
	}
	relay := func(on *postgres.Cluster, until ...func() error) {
		t.Helper()
		c.env = override(c.env, []string{"WEIR_DATABASE_URL=" + on.URL("postgres")})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		done := make(chan *result, 1)
		go func() { done <- c.runContext(ctx, "run") }()
		for _, holds := range until {
			pgtest.Eventually(t, time.Minute, holds)
		}
		stop()
		(<-done).wants(exitOK)
	}
	const all, accepted = "{streamed,metered,unread}", `SELECT count(*)::text FROM weir.items WHERE state = 'accepted'`
	use(primary, "cus_early", "{unread}", 5)
	relay(primary, has(primary, "1", accepted))
	use(primary, "cus_1", all, 80)
	pgtest.Eventually(t, time.Minute, has(standby, "4", `SELECT count(*)::text FROM weir.usage`))
	if err := standby.Set(t.Context(), "primary_conninfo", ""); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, time.Minute, has(standby, "0", `SELECT count(*)::text FROM pg_stat_wal_receiver`))
	relay(primary, has(primary, "4", accepted))
	if err := errors.Join(primary.Kill(), standby.Promote(t.Context())); err != nil {
		t.Fatal(err)
	}
	use(standby, "cus_1", all, 40)
	use(standby, "cus_free", "{metered}", 9)
	relay(standby,
		has(standby, "120 40 120 40", `SELECT coalesce(string_agg(payload ->> 'value', ' ' ORDER BY exporter, id), '') FROM weir.items WHERE state = 'confirmed'`),
		has(standby, "true", `SELECT EXISTS (SELECT FROM weir.drifts WHERE customer = 'cus_free' AND checks >= 3)::text`))
	var sent []string
	for _, e := range m.Ledger() {
		sent = append(sent, e.CustomerID+" "+e.Properties["value"])
	}
	if got := fmt.Sprint(sent, billed(stripe)); got != "[cus_1 80 cus_free 9 cus_1 40] map[cus_1:120]" {
		t.Errorf("the providers have %s", got)
	}

	if _, err := ask(standby, `DELETE FROM weir.audits RETURNING ''`); err != nil { // status would show the relay's, for two minutes
		t.Fatal(err)
	}
	const named = "lane other has 1 item in doubt"
	c.run("doctor", "--offline").wants(exitFindings, named, "lane billing has 1 item in doubt")
	fails := func(f doctor.Finding) bool { return strings.Contains(f.What, named) && f.Level == doctor.Fail }
	var examined []doctor.Finding
	c.run("doctor", "--offline", "--json").json(&examined)
	if !slices.ContainsFunc(examined, fails) { // each failing problem has an alert
		t.Errorf("only a person can resolve the item of lane other, so that must fail: %+v", examined)
	}
	c.run("status").wants(exitOK, named, "may have sent items of which this database has no record")
	c.run("usage", "audit").wants(exitOK, "may have ignored 1 accepted item", "weir list --in-doubt")
	c.run("list", "--in-doubt", "--lane", "other", "--json").wants(exitOK, `"value":"120"`)
	c.run("recover", "1", "--as", "confirmed").wants(exitFindings, "isn't in doubt")
	c.run("recover", "--as", "confirmed").wants(exitOK, "Metronome's sums may show", "weir reconcile")
	preview := c.run("recover", "--as", "confirmed", "--lane", "other").wants(exitOK, "Would confirm 1 item")
	c.run("recover", "--yes", "--token", tokenIn(preview.stdout), "--reason", "corrected to 120").wants(exitOK, "1 item moved")
	if r := c.run("doctor", "--offline"); strings.Contains(r.stdout, named) {
		t.Errorf("the item is still in doubt:\n%s", r.stdout)
	}
}

// failsOver records a lost time that has just ended, and gives Metronome an event under the identifier of each item.
func (m *metronomeSite) failsOver(kept map[string]metronome.Event) {
	m.t.Helper()
	for ref, e := range kept {
		err := m.db.Pool().QueryRow(m.t.Context(), `SELECT identifier FROM weir.items WHERE subject_ref = $1`, ref).Scan(&e.TransactionID)
		if err := errors.Join(err, m.sandbox.Add(e)); err != nil {
			m.t.Fatal(err)
		}
	}
	m.db.Exec(m.t, `UPDATE weir.home SET gaps = tstzmultirange(tstzrange(now() - interval '1 hour', now()))`)
}

// Sums don't show that Metronome has kept other dimensions or another hour, but its search does.
func TestMetronomeKeepsOtherContent(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := onMetronome(t, "", metronome.Summing("a"), metronome.Summing("b"), metronome.Summing("c"))
	m.run("run", "--once").wants(exitOK)
	for _, ref := range []string{"a", "b", "c"} {
		m.enqueue(m.db, ref, "acme", ref, 80)
	}
	earlier := m.hour.Add(-time.Hour)
	m.failsOver(map[string]metronome.Event{
		"a": {CustomerID: "acme", EventType: "a", Timestamp: m.hour, Properties: map[string]string{"value": "80", "model": "small"}},
		"b": {CustomerID: "acme", EventType: "b", Timestamp: earlier, Properties: map[string]string{"value": "70"}},
	})
	m.run("run", "--once").wants(exitOK, "accepted=3")
	m.sandbox.Refuse(http.StatusTooManyRequests, metronome.Search)
	m.reaches(m.db, "a accepted, b accepted, c accepted", "reconcile", "--apply")
	m.sandbox.Refuse(0, metronome.Search)
	m.reaches(m.db, "a accepted, b accepted, c confirmed", "reconcile", "--apply")
	m.run("reconcile").wants(exitFindings, "with model=small", " 70 for acme on b at "+earlier.Format(time.RFC3339))
	m.run("show", "1").wants(exitOK, "with other content before a failover")
}

// 80 was sent, its rows are lost, and the hour has 30 now. weir takes back 50, and says so.
func TestFailoverNamesRefunds(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := onMetronome(t, "usage: {meters: {tokens: {lane: billing, grace: 1ms}}}\n", metronome.Summing("tokens"))
	customer := m.sandbox.AddCustomer(metronome.Customer{Aliases: []string{"cus_1"}})
	begins := m.hour.Add(-24 * time.Hour)
	product := m.sandbox.AddProduct(metronome.Product{Metric: m.sandbox.Metrics()[0].ID})
	m.sandbox.AddRate(metronome.Rate{Card: "list", Product: product, From: begins, Entitled: true, Price: 1})
	m.sandbox.AddContract(metronome.Contract{
		Customer: customer, Card: "list", From: begins, Schedule: metronome.Schedule{Frequency: "WEEKLY", Day: "CONTRACT_START"},
	})
	m.run("run", "--once").wants(exitOK)
	m.failsOver(nil)
	happens(t, m.db, m.hour, "tokens", "30")
	var ref string
	m.sandbox.Refuse(http.StatusBadGateway, metronome.Ingest)
	pgtest.Eventually(t, time.Minute, func() error {
		m.run("run", "--once")
		return m.db.Pool().QueryRow(t.Context(), `SELECT subject_ref FROM weir.items`).Scan(&ref)
	})
	m.sandbox.Refuse(0, metronome.Ingest)
	m.failsOver(map[string]metronome.Event{ref: {CustomerID: "cus_1", EventType: "tokens", Timestamp: m.hour, Properties: map[string]string{"value": "80"}}})
	m.reaches(m.db, ref+" accepted", "run", "--once")
	pgtest.Eventually(t, time.Minute, func() error { // each comparison doubles the wait for the one that may correct
		m.db.Exec(t, `UPDATE weir.drifts SET next_check_at = now()`)
		m.run("reconcile", "--apply")
		return m.db.Pool().QueryRow(t.Context(), `SELECT subject_ref FROM weir.items WHERE state = 'confirmed'`).Scan(&ref)
	})
	m.run("doctor", "--offline").wants(exitOK, "usage was probably lost", "takes back 50 from cus_1 on meter tokens for the hour "+m.hour.Format(time.RFC3339))
}

// weir reconcile names a meter that it can't compare, and shows Metronome's whole sum for a customer with several names.
func TestMetronomeSumsThatNeedWords(t *testing.T) {
	t.Parallel()
	peak := metronome.Summing("peak")
	peak.Aggregation = "MAX"
	metric := metronome.Summing("tokens")
	metric.Properties = append(metric.Properties, metronome.Filter{Name: "value", NotIn: []string{"100"}})
	m := onMetronome(t, "", metric, peak)
	id := m.sandbox.AddCustomer(metronome.Customer{Aliases: []string{"left"}})
	m.enqueue(m.db, "a", "left", "tokens", 10)
	m.enqueue(m.db, "b", id, "tokens", 100)
	m.enqueue(m.db, "c", "acme", "peak", 1)
	m.enqueue(m.db, "d", id, "tokens", 5)
	m.run("run", "--once").wants(exitOK, "accepted=4")
	m.run("reconcile", "--meter", "peak").wants(exitFindings, "Meter peak can't be compared")
	m.run("reconcile", "--customer", "left", "--json").wants(exitFindings, `"expected": "115"`, `"found": "15"`)
}
