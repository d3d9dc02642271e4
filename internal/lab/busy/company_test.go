package busy

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/allowance"
	"github.com/weir-relay/weir/internal/lab/loopback"
	"github.com/weir-relay/weir/internal/lab/process"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	metronome "github.com/weir-relay/weir/internal/providers/metronome/sandbox"
)

var program = flag.String("program", "", "weir's executable; by default it is built")

func TestMain(m *testing.M) {
	loopback.Only()
	m.Run()
}

// start is when the customers become busy.
var start = time.Date(2025, 1, 3, 0, 0, 0, 0, time.UTC)

// company is a database, a provider and weir's settings.
type company struct {
	*testing.B
	customers int
	every     time.Duration
	program   string
	server    *stage.Server
	db        *pgx.Conn
	stripe    stage.Stripe
}

func (c *company) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *company) exec(sql string, args ...any) {
	c.Helper()
	_, err := c.db.Exec(c.Context(), sql, args...)
	c.must(err)
}

func (c *company) number(sql string, args ...any) float64 {
	c.Helper()
	n, err := fetch.Value[float64](c.Context(), c.db, "measure", `SELECT coalesce((`+sql+`), 0)::float8`, args...)
	c.must(err)
	return n
}

func openCompany(b *testing.B, customers int, every time.Duration, provider string) *company {
	c := &company{B: b, customers: customers, every: every, program: *program}
	if c.program == "" {
		c.program = filepath.Join(b.TempDir(), "weir")
		out, err := exec.Command("go", "build", "-o", c.program, "github.com/weir-relay/weir/cmd/weir").CombinedOutput()
		if err != nil {
			b.Fatalf("%v: %s", err, out)
		}
	}
	var err error
	if c.server, err = stage.Start(b.Context(), c.program); errors.Is(err, stage.ErrNoClock) {
		b.Skip(err)
	}
	c.must(err)
	b.Cleanup(func() { c.must(c.server.Close()) })
	c.must(c.server.Reset(b.Context(), start))
	// Autovacuum keeps its thresholds, but its pauses shrink with the time.
	c.must(stage.Execute(b.Context(), c.server.URL(), "ALTER SYSTEM SET autovacuum = on",
		"ALTER SYSTEM SET autovacuum_naptime = 2", "ALTER SYSTEM SET autovacuum_vacuum_cost_delay = 0",
		"ALTER SYSTEM SET max_wal_size = '1GB'", "SELECT pg_reload_conf()"))
	c.db, err = pgx.Connect(b.Context(), c.server.URL())
	c.must(err)
	// The allowance is that of customers who have each paid an invoice.
	c.must(os.WriteFile(filepath.Join(c.server.Folder, "weir.yaml"), fmt.Appendf(nil, `
home: production
database: {url: %q, replication_url: %q}
http: {listen: "off", webhooks: "127.0.0.1:0"}
lanes: {billing: %s}
reconcile: {read_allowance: %d}
usage: {merge_after: 2d, meters: {tokens: {lane: billing, every: %v}}}
`, stage.As(stage.RelayRole, c.server.URL()), stage.As(stage.StreamRole, c.server.URL()), c.openProvider(provider),
		max(allowance.Least, 200*customers), every), 0o600))
	c.run(nil, "run", "--once")
	return c
}

// name has the length of Stripe's ids. nameSQL is the same for the number n.
func name(n int) string { return fmt.Sprintf("cus_%014d", n) }

const nameSQL = `'cus_' || lpad(n::text, 14, '0')`

// openProvider starts a sandbox, and returns its lane.
func (c *company) openProvider(provider string) string {
	serve := func(h http.Handler) string {
		server := httptest.NewServer(h)
		c.Cleanup(server.Close)
		return server.URL
	}
	var names []string
	for n := range c.customers {
		names = append(names, name(n+1))
	}
	switch provider {
	case "stripe":
		c.stripe.Sandbox = sandbox.New(sandbox.Config{
			Clock: c.server.Clock.Now, Meters: []sandbox.Meter{{EventName: "tokens"}}, Subscribed: names,
		})
		return fmt.Sprintf("{type: stripe, stripe: {key: %s, url: %q, stream_url: %[2]q, stream: true, webhook_secret: whsec_busy}}",
			stage.Key, serve(c.stripe.Handler()))
	case "metronome":
		s := metronome.New(metronome.Config{Clock: c.server.Clock.Now})
		s.AddMetric(metronome.Summing("tokens"))
		for _, name := range names {
			s.AddCustomer(metronome.Customer{ID: metronome.UUID(name), Name: name, Aliases: []string{name}})
		}
		return fmt.Sprintf("{type: metronome, metronome: {token: %s, url: %q, mode: live}}", metronome.Token, serve(s))
	}
	c.Fatalf("-provider %s: use stripe or metronome", provider)
	return ""
}

// command returns a command of weir that writes to output.
func (c *company) command(output *strings.Builder, env []string, args ...string) *exec.Cmd {
	command := exec.Command(c.program, args...)
	command.Dir = c.server.Folder
	command.Env = append([]string{"HOME=" + command.Dir, "HTTPS_PROXY=http://127.0.0.1:1"}, env...)
	command.Stdout = output
	command.Stderr = output
	return command
}

// cost is what a command has taken.
type cost struct {
	cpu    time.Duration // with all of Postgres's
	memory int64         // its peak, in bytes
	output string
}

func (c *company) serverCPU() time.Duration {
	cpu, err := process.FamilyCPU(int(c.db.PgConn().PID()))
	c.must(err)
	return cpu
}

// run runs a command of weir to its end.
func (c *company) run(env []string, args ...string) (took cost) {
	var output strings.Builder
	command := c.command(&output, env, args...)
	before := c.serverCPU()
	running, err := process.StartOther(command)
	c.must(err)
	for range time.Tick(20 * time.Millisecond) { // the peak that wait4 reports includes this process's memory
		if running.Ended() != nil {
			break
		}
		if now, err := running.Cost(); err == nil {
			took.memory = max(took.memory, now.MaxRSS)
		}
	}
	if err := running.Wait(); err != nil {
		c.Fatalf("weir %s: %v\n%s", args, err, &output)
	}
	took.cpu = c.serverCPU() - before + command.ProcessState.UserTime() + command.ProcessState.SystemTime()
	took.output = output.String()
	return took
}

// busyHourSQL writes the windows of $2 customers in the hour $1, each with $3 items of up to 5,000 tokens.
const busyHourSQL = `
WITH items AS MATERIALIZED (
    SELECT ` + nameSQL + ` AS customer, revision, 1 + floor(random() * 5000)::numeric AS value,
           $1::timestamptz + (revision - 1) * interval '1 hour' / $3::integer AS at
      FROM generate_series(1, $3::integer) revision, generate_series(1, $2::integer) n
), windows AS (
    INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted,
                              first_at, last_at, billed_at, early_at, revision, destination)
    SELECT 'usage', customer, 'tokens', $1, '{}', $1 + interval '1 hour', 'sum', count(*), sum(value), sum(value), sum(value),
           $1, max(at), max(at), max(at), count(*),
           jsonb_build_object('lane', 'billing', 'account', '', 'mode', 'live', 'customer', customer, 'meter', 'tokens')
      FROM items
     GROUP BY customer
 RETURNING windows AS whole
), address AS MATERIALIZED (
    SELECT a.* FROM (SELECT whole FROM windows LIMIT 1) w, weir.address(whole) a
)
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, mode, mapping_version, due_at, payload)
SELECT customer, 'window', ref || '/' || revision, 'billing', 'live', mapping_version, at,
       jsonb_build_object('customer', customer, 'meter', 'tokens', 'value', value::text,
                          'timestamp', to_char(at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))
  FROM items, address
 ORDER BY revision, customer`

func (c *company) perWindow() int { return int(time.Hour / c.every) }

// busyHour moves the clock to the last minutes of an hour, and writes the hour's items.
func (c *company) busyHour(hour time.Time) {
	c.must(c.server.Clock.Jump(hour.Add(58 * time.Minute)))
	c.exec(busyHourSQL, hour, c.customers, c.perWindow())
}

// unmerged returns how many items from before a time are in windows that aren't merged.
func (c *company) unmerged(before time.Time) float64 {
	return c.number(`SELECT count(*) FROM weir.outbox o
		WHERE due_at < $1 AND NOT EXISTS (SELECT FROM weir.merged_items m WHERE m.id = o.id)`, before)
}

const mebibyte = 1 << 20
