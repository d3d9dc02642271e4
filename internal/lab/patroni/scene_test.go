//go:build linux

package patroni

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/trial/process"
)

// scene is a cluster with a shop, Stripe and two relays. One relay connects through HAProxy, and the other knows both members.
type scene struct {
	*cluster
	copied  bool // Patroni copies the slot to the standby
	program string
	config  string
	stripe  *sandbox.Sandbox
	shop    *shop
	relays  []*process.Relay
	listens []string // of the relays
	env     []string
}

// hurry has windows sent and hours compared within seconds.
const hurry = `
usage: {meters: {tokens: {grace: 1ms}}}
reconcile: {grace: 1s, interval: 2s, requests_per_hour: 1000000, read_allowance: 100000000}
replication: {status_interval: 2s}
`

func newScene(c *cluster, program string, copied bool) *scene {
	t := c.t
	customers := make([]string, 200) // far more than the shop gets to serve
	for i := range customers {
		customers[i] = fmt.Sprint("cus_", i)
	}
	s := &scene{cluster: c, copied: copied, program: program, config: filepath.Join(t.TempDir(), "weir.yaml"),
		stripe: sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}, {EventName: "sales"}}, Subscribed: customers})}
	check(t, os.WriteFile(s.config, []byte(hurry), 0o600))
	server := httptest.NewServer(s.stripe.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.stripe.Close)
	s.env = []string{"WEIR_STRIPE_URL=" + server.URL, "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_LANES_STRIPE_RATE=-1"}

	await(t, "HAProxy knows the primary", func() error { return c.query(&member{postgres: c.proxy}, "app", `SELECT`) })
	check(t, s.weir("migrate", "up", "--database-url", c.url("postgres", c.proxy, "app")))
	check(t, s.weir("migrate", "roles", "--database-url", c.url("postgres", c.proxy, "app")))
	check(t, c.query(c.primary, "app", fmt.Sprintf(`
		ALTER ROLE weir_relay LOGIN PASSWORD '%s';
		CREATE ROLE weir_stream LOGIN REPLICATION PASSWORD '%[1]s';
		CREATE TABLE sales (n bigint PRIMARY KEY)`, c.password)))
	for _, hosts := range []string{c.proxy, c.primary.postgres + "," + c.standby.postgres} {
		var log strings.Builder
		listen := address(t)
		s.env = append(s.env, "WEIR_HTTP_LISTEN="+listen, "WEIR_DATABASE_URL="+c.url("weir_relay", hosts, "app"),
			"WEIR_DATABASE_REPLICATION_URL="+c.url("weir_stream", hosts, "app"))
		relay, err := process.Start(process.Options{Program: program, Config: s.config, Home: t.TempDir(), Listen: listen, Log: &log, Env: slices.Clone(s.env)})
		check(t, err)
		s.relays, s.listens = append(s.relays, relay), append(s.listens, listen)
		t.Cleanup(func() {
			check(t, relay.Kill())
			if t.Failed() {
				t.Logf("the log of the relay at %s ends:\n%s", hosts, log.String()[max(0, log.Len()-6000):])
			}
		})
	}
	db, err := pgxpool.New(t.Context(), c.url("postgres", c.proxy, "app"))
	check(t, err)
	t.Cleanup(db.Close)
	s.shop = &shop{t: t, db: db, at: time.Now().Truncate(time.Hour).Add(-150 * time.Minute)}
	return s
}

// weir runs a command with the settings of the second relay.
func (s *scene) weir(args ...string) error {
	c := exec.CommandContext(s.t.Context(), s.program, append(args, "--config", s.config)...)
	c.Env = s.env
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("weir %s: %w\n%s", args[0], err, out)
	}
	return nil
}

// delivers checks that nothing is stuck 30 seconds from now: the shop sells again, all items up to then are sent, and so is a
// later window. It then waits until both relays are well, and one of them streams.
func (s *scene) delivers() {
	next := s.shop.sales.Load() + 1
	within(s.t, 30*time.Second, "nothing is stuck", func() error {
		return s.holds(s.primary, fmt.Sprintf(`
			WITH sale AS (SELECT id FROM weir.outbox WHERE subject_ref = 'sale:%d')
			SELECT bool_and(state IN ('accepted', 'confirmed')) FILTER (WHERE i.id <= sale.id)
			   AND bool_or(state IN ('accepted', 'confirmed')) FILTER (WHERE i.id > sale.id AND subject_kind = 'window')
			  FROM weir.items i, sale`, next))
	})
	await(s.t, "the relays are well", func() error {
		var modes []string
		for i, r := range s.relays {
			check(s.t, r.Ended())
			status, err := r.Status(s.t.Context())
			if err := errors.Join(err, ask(s.t, "GET", s.listens[i]+"/healthz", "")); err != nil {
				return err
			}
			modes = append(modes, status.Stream.Mode)
		}
		if slices.Sort(modes); !slices.Equal(modes, []string{"standby", "streaming"}) {
			return fmt.Errorf("the relays are %q", modes)
		}
		return nil
	})
}

// Without new items, weir moves its slot only once for each segment of the log.
const (
	logEnd    = `SELECT pg_current_wal_lsn()::text`
	slotStart = `SELECT restart_lsn::text FROM pg_replication_slots WHERE slot_name = 'weir'`
)

// awaitSlot waits until the standby keeps no WAL for the slot: it has none, or one that follows the primary's.
// That one must come as far as the position that upTo selects on the primary. Postgres invalidates a copy if the
// catalogs are pruned before the standby's feedback arrives, so this does what the manual says about that.
func (s *scene) awaitSlot(upTo string) {
	condition := `NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'logical')`
	if s.copied {
		var end string
		check(s.t, s.query(s.primary, "app", upTo, &end))
		condition = `SELECT restart_lsn >= '` + end + `' FROM pg_replication_slots WHERE slot_name = 'weir'`
	}
	switched := time.Now()
	await(s.t, "the standby keeps no old WAL for the slot", func() error {
		// Patroni advances the copy only when the original moves, and one advance may leave its start behind.
		if time.Since(switched) > 10*time.Second {
			switched = time.Now()
			check(s.t, s.query(s.primary, "app", `SELECT pg_switch_wal()`))
		}
		if s.copied {
			if err := s.query(s.standby, "app", documented(s.t, "SELECT")); err != nil {
				return err
			}
		}
		return errors.Join(s.query(s.primary, "app", `CHECKPOINT`), s.holds(s.standby, condition)) // a slot lets go of WAL at a checkpoint
	})
}

// counted returns an error unless each relay's counts of items are those of the table.
func (s *scene) counted() error {
	for _, r := range s.relays {
		all, err := r.Metric(s.t.Context(), "weir_items", "")
		confirmed, failed := r.Metric(s.t.Context(), "weir_items", `state="confirmed"`)
		if err := errors.Join(err, failed, s.holds(s.primary, fmt.Sprintf(`SELECT count(*) = ALL (ARRAY[%v, %v]) FROM weir.deliveries`, all, confirmed))); err != nil {
			return err
		}
	}
	return nil
}
