package invoices

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

var (
	monthCustomers = flag.Int("month.customers", 101, "customers of TestMonth; the promise is about 10000")
	monthDays      = flag.Int("month.days", 30, "days between two runs of TestMonth's relay")
)

// busyMonth is a business whose customers all renew at the same moment. Its relay has the default settings.
type busyMonth struct {
	*testing.T
	arena  *Arena
	db     *pgx.Conn
	stripe stage.Stripe
	config string // the file's path
}

func (m *busyMonth) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *busyMonth) number(sql string, args ...any) int {
	m.Helper()
	n, err := fetch.Value[int](m.Context(), m.db, "count", sql, args...)
	m.must(err)
	return n
}

func openBusyMonth(t *testing.T, start time.Time) *busyMonth {
	m := &busyMonth{T: t, config: filepath.Join(t.TempDir(), "weir.yaml")}
	program := filepath.Join(t.TempDir(), "weir")
	out, err := exec.Command("go", "build", "-o", program, "github.com/weir-relay/weir/cmd/weir").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if m.arena, err = Open(t.Context(), Options{Program: program}); errors.Is(err, stage.ErrNoClock) {
		t.Skip(err)
	}
	m.must(err)
	t.Cleanup(func() { m.must(m.arena.Close()) })
	m.must(stage.Execute(t.Context(), m.arena.Cluster.URL("postgres"),
		"ALTER SYSTEM SET autovacuum = on", "ALTER SYSTEM SET autovacuum_naptime = 15", "SELECT pg_reload_conf()"))
	database := m.arena.Cluster.URL("template")
	m.db, err = pgx.Connect(t.Context(), database)
	m.must(err)
	m.arena.Clock.Stop(start)
	meters := []sandbox.Meter{{EventName: "tokens"}, {EventName: "calls"}, {EventName: "seats", Formula: "last"}}
	m.stripe.Sandbox = sandbox.New(sandbox.Config{Clock: m.arena.Clock.Now, Meters: meters})
	server := httptest.NewServer(m.stripe.Handler())
	t.Cleanup(server.Close)
	form := url.Values{}
	for i, meter := range meters {
		var price struct{ ID string }
		m.must(m.stripe.Call(http.MethodPost, "/v1/prices", url.Values{
			"currency": {"usd"}, "unit_amount": {"100"}, "product_data[name]": {"p"}, "recurring[interval]": {"month"},
			"recurring[usage_type]": {"metered"}, "recurring[meter]": {"mtr_" + meter.EventName},
		}, &price))
		form.Set(fmt.Sprintf("items[%d][price]", i), price.ID)
	}
	for i := range *monthCustomers {
		form.Set("customer", fmt.Sprint("cus_", i))
		m.must(m.stripe.Call(http.MethodPost, "/v1/subscriptions", form, &struct{}{}))
	}
	m.must(os.WriteFile(m.config, fmt.Appendf(nil, `
home: production
database: {url: %q}
replication: {enabled: false}
http: {listen: "off"}
lanes: {stripe: {stripe: {key: %s, url: %q}}}
usage: {meters: {tokens: {}, calls: {aggregate: count}, seats: {aggregate: last, repeat: false}}}
`, stage.As(stage.RelayRole, database), stage.Key, server.URL), 0o600))
	return m
}

// monthBusySQL returns what a relay that began at $1 hasn't done yet.
const monthBusySQL = `
SELECT concat_ws(', ',
       (SELECT 'counting' WHERE (SELECT count(*) FROM weir.usage) > (SELECT coalesce(sum(rows), 0) FROM weir.windows)),
       (SELECT 'windows' FROM weir.windows WHERE next_at <= now() LIMIT 1),
       (SELECT 'sending' FROM weir.deliveries WHERE open LIMIT 1),
       (SELECT 'periods' WHERE NOT EXISTS (SELECT FROM weir.audits WHERE kind LIKE 'periods%' AND at >= $1)),
       (SELECT 'rounds' WHERE NOT EXISTS (SELECT FROM weir.reconcilers WHERE invoices_at >= $1 AND reads_at >= $1)),
       (SELECT invoices_problem FROM weir.reconcilers),
       (SELECT 'confirming' FROM weir.invoice_lines WHERE prove_at <= now() AND NOT unsettled LIMIT 1))`

// run runs a relay from a time on, until it has nothing to do.
func (m *busyMonth) run(at time.Time) {
	m.must(m.arena.Clock.Jump(at))
	m.must(m.stripe.Call(http.MethodGet, "/v1/invoices", nil, &struct{}{})) // the sandbox catches up
	var log strings.Builder
	relay := exec.Command(m.arena.options.Program, "run", "--config", m.config)
	relay.Env = []string{"HOME=" + m.arena.Folder}
	relay.Stderr = &log
	m.must(relay.Start())
	defer func() {
		if err := errors.Join(relay.Process.Signal(syscall.SIGTERM), relay.Wait()); err != nil || m.Failed() {
			m.Fatalf("%v\n%s", err, &log)
		}
		m.Logf("%s: busy for %v", at.Format(time.DateTime), m.arena.Clock.Now().Sub(at).Round(time.Second))
	}()
	patience := time.Minute + time.Duration(*monthCustomers)*100*time.Millisecond
	for range time.Tick(patience / 500) {
		busy, err := fetch.Value[string](m.Context(), m.db, "look at the relay", monthBusySQL, at)
		if m.must(err); busy == "" {
			return
		}
		if m.arena.Clock.Now().Sub(at) > patience {
			m.Fatalf("the relay is still busy with %s", busy)
		}
	}
}

// In a first month, before any invoice was paid, every line is compared within two hours, and 99 % of the items are
// confirmed. The relay doesn't run on the days in between, but their requests are deducted.
func TestMonth(t *testing.T) {
	pgtest.Long(t)
	start := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	m := openBusyMonth(t, start)
	m.run(start.Add(2 * time.Hour))
	reads := allowance.Allowance{DB: m.db, Lane: "stripe"}
	for day := *monthDays; day <= 30; day += *monthDays {
		at := start.AddDate(0, 0, day).Add(3 * time.Hour)
		m.must(m.arena.Clock.Jump(at))
		_, err := m.db.Exec(t.Context(), `
			INSERT INTO weir.usage (tenant_key, meter, value, at)
			SELECT 'cus_' || n, meter, 1 + n % 97, now() - interval '150 minutes'
			  FROM generate_series(0, $1::int - 1) n, unnest('{tokens,calls,seats}'::text[]) meter
			 WHERE n % 30 BETWEEN $2::int AND $3::int - 1 OR n % 50 = 0`, *monthCustomers, day-*monthDays, day)
		m.must(err)
		const hourly = 4 + 1 + 2         // periods, invoices and sums
		listing := *monthCustomers / 200 // all subscriptions, every second day
		m.must(reads.Spend(t.Context(), *monthDays*(24*hourly+listing), 0))
		m.run(at)
		m.run(at.Add(2 * time.Hour)) // the windows have waited for more late rows
		if n := m.number(`SELECT count(*) FROM weir.windows WHERE next_at IS NOT NULL`); n > 0 {
			t.Fatalf("%d windows are unsent", n)
		}
	}
	finalized := start.AddDate(0, 1, 0).Add(time.Hour)
	m.run(finalized.Add(-15 * time.Minute)) // it finds drafts
	m.run(finalized.Add(time.Hour))         // the latest time of the next round

	lines := m.number(`SELECT count(*) FROM weir.invoice_lines WHERE status = 'equal' AND compared_at < $1`,
		finalized.Add(2*time.Hour))
	items := m.number(`SELECT count(*) FROM weir.items`)
	confirmed := m.number(`SELECT count(*) FROM weir.items WHERE state = 'confirmed'`)
	t.Logf("%d lines are equal in time, %d of %d items are confirmed, and %d requests are spent", lines, confirmed, items,
		m.number(`SELECT sum(value::int) FROM weir.reconcilers, jsonb_each_text(spent)`))
	if lines != 3**monthCustomers || items < lines || 100*confirmed < 99*items {
		t.Error("want all lines, and 99 % of the items")
	}
	if n := m.number(`SELECT coalesce(sum(events), 0)::bigint FROM weir.buckets`); n != confirmed {
		t.Errorf("weir.buckets has %d events", n)
	}
	if n := m.number(`SELECT count(*) FROM weir.drifts`); n > 0 {
		t.Errorf("%d hours have differed", n)
	}
	if n := m.number(`SELECT allotment FROM weir.reconcilers`); n != allowance.PerPayment**monthCustomers {
		t.Errorf("the allotment is %d", n)
	}
}
