//go:build linux

package failover

import (
	"context"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

const settings = `
usage:
  meters:
    tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}
`

// password is that of the relays' roles.
const password = "relay-secret"

// patience limits a wait for which weir promises no time.
const patience = 3 * time.Minute

// scene is a primary, Stripe, and relays with the least privileges.
type scene struct {
	t       *testing.T
	program string
	config  string
	pooled  bool // each server has a PgBouncer in transaction mode
	poolURL func(hosts string) string
	primary *server
	stripe  *sandbox.Sandbox
	env     []string
	relays  []*process.Relay
	used    map[string]int64 // by customer and meter
	sales   int
}

type server struct {
	*postgres.Cluster
	address string // of the server itself
	front   string // for the relays' pools: the same, or the pooler's
}

func newScene(t *testing.T, program string, pooled bool) *scene {
	s := &scene{t: t, program: program, pooled: pooled, used: map[string]int64{}}
	s.poolURL = func(hosts string) string { return url("weir_relay", hosts) }
	s.config = filepath.Join(t.TempDir(), "weir.yaml")
	check(t, os.WriteFile(s.config, []byte(settings), 0o600))
	s.stripe = sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}, {EventName: "sales"}}})
	api := httptest.NewServer(s.stripe.Handler())
	t.Cleanup(api.Close)
	t.Cleanup(s.stripe.Close)
	s.env = []string{"WEIR_STRIPE_URL=" + api.URL, "WEIR_STRIPE_KEY=sk_test_weir"}

	s.primary = s.serve(pgtest.Installed(t, nil))
	if out, err := s.weir(s.primary.URL("postgres"), "migrate", "roles"); err != nil {
		t.Fatalf("weir migrate roles: %v\n%s", err, out)
	}
	s.exec(fmt.Sprintf(`ALTER ROLE weir_relay LOGIN PASSWORD '%s'; CREATE ROLE weir_stream LOGIN REPLICATION PASSWORD '%[1]s'`, password))
	return s
}

func (s *scene) serve(c *postgres.Cluster) *server {
	address := "127.0.0.1:" + strconv.Itoa(c.Port())
	if !s.pooled {
		return &server{Cluster: c, address: address, front: address}
	}
	if _, err := postgres.FindPooler(); err != nil {
		s.t.Skip(err)
	}
	options := postgres.PoolerOptions{Server: address, Mode: "transaction", Users: map[string]string{"weir_relay": password}}
	pooler, err := postgres.StartPooler(s.t.Context(), options)
	check(s.t, err)
	s.t.Cleanup(func() { check(s.t, pooler.Stop()) })
	return &server{Cluster: c, address: address, front: pooler.Address()}
}

func url(role, hosts string) string {
	return fmt.Sprintf("postgres://%s:%s@%s/postgres?sslmode=disable", role, password, hosts)
}

// weir runs a command.
func (s *scene) weir(url string, args ...string) (string, error) {
	c := exec.CommandContext(s.t.Context(), s.program, append(args, "--config", s.config, "--database-url", url)...)
	c.Env = s.env
	out, err := c.CombinedOutput()
	return string(out), err
}

// start starts a relay whose pool and stream connect to these hosts.
func (s *scene) start(pool, stream string) *process.Relay {
	t := s.t
	listen, err := process.FreeAddress()
	check(t, err)
	env := append([]string{
		"WEIR_HTTP_LISTEN=" + listen,
		"WEIR_DATABASE_URL=" + s.poolURL(pool),
		"WEIR_DATABASE_REPLICATION_URL=" + url("weir_stream", stream),
	}, s.env...)
	var log strings.Builder
	relay, err := process.Start(process.Options{Program: s.program, Config: s.config, Home: t.TempDir(), Listen: listen, Log: &log, Env: env})
	check(t, err)
	t.Cleanup(func() {
		check(t, relay.Kill())
		if t.Failed() {
			t.Logf("the log of the relay at %s ends:\n%s", pool, log.String()[max(0, log.Len()-6000):])
		}
	})
	s.relays = append(s.relays, relay)
	return relay
}

// startWithStandby starts a standby and two relays. One knows the primary by a name, and the other lists both hosts.
// promote makes the standby the primary, and gives it the name. Connections that exist stay where they are.
func (s *scene) startWithStandby() (promote func()) {
	t := s.t
	copied, err := s.primary.Standby(t.Context(), nil)
	check(t, err)
	t.Cleanup(func() { check(t, copied.Stop()) })
	standby := s.serve(copied)
	name := func(address string) *proxy.Proxy {
		p, err := proxy.New(address)
		check(t, err)
		t.Cleanup(p.Close)
		return p
	}
	pool, stream := name(s.primary.front), name(s.primary.address)
	s.start(pool.Address(), stream.Address())
	s.start(s.primary.front+","+standby.front, s.primary.address+","+standby.address)
	s.warmUp()
	return func() {
		check(t, standby.Promote(t.Context()))
		pool.Redirect(standby.front)
		stream.Redirect(standby.address)
		s.primary = standby
	}
}

// warmUp waits until the relays work, and have billed a first sale.
func (s *scene) warmUp() {
	s.within(patience, "the relays work", s.relaysWork)
	s.sell("cus_steady")
	s.awaitExactBill()
}

// relaysWork returns an error unless all relays can read and claim, and one of them streams from the primary.
func (s *scene) relaysWork() error {
	for i, r := range s.relays {
		check(s.t, r.Ended())
		metrics, err := r.Metrics(s.t.Context())
		if err != nil {
			return err
		}
		if _, known := metrics[oldestGauge]; !known {
			return fmt.Errorf("relay %d can't read what waits", i)
		}
	}
	return s.holds(`EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'weir' AND active)`)
}

const oldestGauge = `weir_oldest_open_age_seconds{exporter="stripe"}`

// connect opens a superuser's session on the primary. It may write there even if that is read-only by default.
func (s *scene) connect() *pgx.Conn {
	conn, err := pgx.Connect(s.t.Context(), s.primary.URL("postgres")+"&default_transaction_read_only=off")
	check(s.t, err)
	return conn
}

func (s *scene) exec(sql string, args ...any) {
	s.t.Helper()
	conn := s.connect()
	defer conn.Close(s.t.Context())
	_, err := conn.Exec(s.t.Context(), sql, args...)
	check(s.t, err)
}

// holds returns an error unless a condition is true on the primary.
func (s *scene) holds(condition string, args ...any) error {
	conn := s.connect()
	defer conn.Close(s.t.Context())
	var is bool
	check(s.t, conn.QueryRow(s.t.Context(), `SELECT coalesce((`+condition+`), false)`, args...).Scan(&is))
	if !is {
		return fmt.Errorf("not true: %s", condition)
	}
	return nil
}

// use records raw usage.
func (s *scene) use(customer string) {
	s.sales++
	s.exec(`INSERT INTO weir.usage (tenant_key, meter, value) VALUES ($1, 'tokens', $2)`, customer, 1000+s.sales)
	s.used[customer+" tokens"] += int64(1000 + s.sales)
}

// sell records raw usage and an outbox row.
func (s *scene) sell(customer string) {
	s.use(customer)
	s.exec(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		VALUES ($1::text, gen_random_uuid(), 'test', jsonb_build_object('customer', $1::text, 'meter', 'sales', 'value', '7', 'timestamp', now()))`, customer)
	s.used[customer+" sales"] += 7
}

// bill returns Stripe's sums.
func (s *scene) bill() map[string]int64 {
	sums := map[string]int64{}
	for e := range s.stripe.Entries() {
		if e.Billed > 0 {
			value, err := strconv.ParseInt(e.Value, 10, 64)
			check(s.t, err)
			sums[e.Customer+" "+e.Meter] += value * int64(e.Billed)
		}
	}
	return sums
}

// billed returns an error unless Stripe has all of a customer's raw usage.
func (s *scene) billed(customer string) error {
	if got, want := s.bill()[customer+" tokens"], s.used[customer+" tokens"]; got != want {
		return fmt.Errorf("Stripe has %d of the %d tokens of %s", got, want, customer)
	}
	return nil
}

func (s *scene) awaitExactBill() {
	s.t.Helper()
	s.within(patience, "the bill is exact", func() error {
		if bill := s.bill(); !maps.Equal(bill, s.used) {
			return fmt.Errorf("Stripe has %v, want %v", bill, s.used)
		}
		return s.holds(`SELECT bool_and(state IN ('accepted', 'confirmed')) FROM weir.deliveries`)
	})
}

// within polls until condition returns nil.
func (s *scene) within(limit time.Duration, what string, condition func() error) {
	s.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	var last error
	err := wait.Until(ctx, 250*time.Millisecond, func() (bool, error) {
		last = condition()
		return last == nil, nil
	})
	if err != nil {
		s.t.Fatalf("wait %v until %s: %v", limit, what, last)
	}
	s.t.Logf("%s, after %.1f s", what, time.Since(began).Seconds())
}
