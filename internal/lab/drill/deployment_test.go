package drill

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
)

const (
	repository = "../../.."
	oldKey     = "sk_test_old"
	newKey     = "sk_test_new"
	password   = "only-for-a-test"
	customers  = 8 // with fewer than five, a lane doesn't pause
)

// The roles that log in.
const (
	owner       = "app_owner"
	application = "app"
	operator    = "on_call"
	relayRole   = "weir_relay"
	streamRole  = "weir_stream"
)

const settings = `
home: production
lanes:
  stripe:
    stripe: {key_file: %q, url: %q}
usage:
  tables:
    messages:
      tenant: customer
      at: created_at
      meters:
        tokens: {value: %s}
  meters:
    tokens: {every: 1m, grace: 1s}
`

// deployment is weir in production, as far as one machine can play that.
type deployment struct {
	t          *testing.T
	program    string
	dir        string
	server     *postgres.Cluster
	pooled     string // the relays' database.url
	stripe     *sandbox.Sandbox
	stripeURL  string
	keyExpired atomic.Bool
	column     string // of messages, which is billed
	relays     [2]*process.Relay
	listen     [2]string
	prometheus string // its address

	began    time.Time // the current incident
	logStart [2]int    // the length of each relay's log then
}

// deploy does all that comes before the relays start.
func deploy(t *testing.T, program string) *deployment {
	d := &deployment{t: t, program: program, dir: t.TempDir(), column: "tokens"}
	d.startStripe()
	d.write(keyName(0), oldKey)
	d.write(keyName(1), oldKey)
	d.writeSettings()
	d.install(`CREATE TABLE messages (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
		customer text NOT NULL, tokens bigint NOT NULL, created_at timestamptz NOT NULL DEFAULT now())`)
	d.exec(owner, `GRANT SELECT, INSERT ON messages TO app`)
	d.succeeds(relayRole, "usage", "meters", "--apply")
	d.succeeds(relayRole, "doctor")
	return d
}

var migrateConfirmation = regexp.MustCompile(`migrate up --yes.*`)

// install starts a server with the application's table, weir's schema, the roles and a pooler.
func (d *deployment) install(tableSQL string) {
	t := d.t
	d.server = pgtest.Cluster(t, postgres.Options{NoFsync: true})
	d.must(d.server.Set(t.Context(), "max_slot_wal_keep_size", "2GB"))
	login := " LOGIN PASSWORD '" + password + "'"
	d.execAt(d.server.URL("postgres"),
		`CREATE ROLE app_owner CREATEROLE`+login,
		`CREATE ROLE weir_stream REPLICATION`+login,
		`CREATE DATABASE app OWNER app_owner`)
	d.exec(owner, tableSQL)
	preview, err := d.weir(owner, "migrate", "up")
	if command := migrateConfirmation.FindString(preview); command != "" {
		_, err = d.weir(owner, strings.Fields(command)...)
	}
	d.must(err)
	d.succeeds(owner, "migrate", "roles")
	d.exec(owner,
		`ALTER ROLE weir_relay`+login,
		`CREATE ROLE on_call IN ROLE weir_operator`+login,
		`CREATE ROLE app IN ROLE weir_producer`+login)
	d.pooled = pgtest.Pooler(t, d.url(relayRole), "transaction")
	for i := range d.listen {
		d.listen[i] = d.freeAddress()
		d.write(logName(i), "")
	}
}

func (d *deployment) startStripe() {
	config := sandbox.Config{Keys: []sandbox.Key{{Secret: oldKey}, {Secret: newKey}}}
	for i := range customers {
		config.Subscribed = append(config.Subscribed, fmt.Sprint("cus_", i+1))
	}
	d.stripe = sandbox.New(config)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d.keyExpired.Load() && strings.HasSuffix(r.Header.Get("Authorization"), oldKey) {
			r.Header.Set("Authorization", "Bearer sk_test_expired")
		}
		d.stripe.Handler().ServeHTTP(w, r)
	}))
	d.t.Cleanup(server.Close)
	d.t.Cleanup(d.stripe.Close)
	d.stripeURL = server.URL
}

func (d *deployment) writeSettings() {
	d.write("weir.yaml", fmt.Sprintf(settings, d.path(keyName(0)), d.stripeURL, d.column))
}

func (d *deployment) url(role string) string {
	return fmt.Sprintf("postgres://%s:%s@127.0.0.1:%d/app?sslmode=disable", role, password, d.server.Port())
}

// env gives only the relays the password of the stream.
func (d *deployment) env(role string) []string {
	if role == relayRole {
		return []string{"WEIR_DATABASE_URL=" + d.pooled, "WEIR_DATABASE_REPLICATION_URL=" + d.url(streamRole)}
	}
	return []string{"WEIR_DATABASE_URL=" + d.url(role)}
}

func keyName(relay int) string { return fmt.Sprintf("relay-%d.key", relay) }
func logName(relay int) string { return fmt.Sprintf("relay-%d.log", relay) }

func (d *deployment) startRelay(i int) {
	log, err := os.OpenFile(d.path(logName(i)), os.O_APPEND|os.O_WRONLY, 0)
	d.must(err)
	defer log.Close()
	env := append(d.env(relayRole), "WEIR_HTTP_LISTEN="+d.listen[i])
	if d.stripe != nil {
		env = append(env, "WEIR_STRIPE_KEY_FILE="+d.path(keyName(i)))
	}
	relay, err := process.Start(process.Options{
		Program: d.program, Config: d.path("weir.yaml"), Home: d.dir, Listen: d.listen[i], Log: log,
		Env: env,
	})
	d.must(err)
	d.relays[i] = relay
	d.t.Cleanup(func() { _ = relay.Kill() }) // an incident may have killed it
}

// log returns what a relay has logged in the current incident.
func (d *deployment) log(relay int) string {
	text, err := os.ReadFile(d.path(logName(relay)))
	d.must(err)
	return string(text[d.logStart[relay]:])
}

// weir runs a command in a role, and returns its standard output.
func (d *deployment) weir(role string, args ...string) (string, error) {
	command := exec.CommandContext(d.t.Context(), d.program, args...)
	command.Env = append(d.env(role), "HOME="+d.dir, "WEIR_CONFIG="+d.path("weir.yaml"))
	var stderr strings.Builder
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		err = fmt.Errorf("weir %s as %s: %w\n%s%s", strings.Join(args, " "), role, err, out, &stderr)
	}
	return string(out), err
}

func (d *deployment) succeeds(role string, args ...string) string {
	d.t.Helper()
	out, err := d.weir(role, args...)
	d.must(err)
	return out
}

func (d *deployment) exec(role string, statements ...string) {
	d.t.Helper()
	d.execAt(d.url(role), statements...)
}

func (d *deployment) execAt(url string, statements ...string) {
	d.t.Helper()
	conn, err := pgx.Connect(d.t.Context(), url)
	d.must(err)
	defer conn.Close(d.t.Context())
	for _, sql := range statements {
		_, err := conn.Exec(d.t.Context(), sql)
		d.must(err)
	}
}

// use has the application write a message for each customer.
func (d *deployment) use() {
	d.t.Helper()
	const sql = `INSERT INTO messages (customer, %s) SELECT 'cus_' || i, 1 + random() * 1000 FROM generate_series(1, %d) i`
	d.exec(application, fmt.Sprintf(sql, d.column, customers))
}

// awaitBill waits until Stripe has exactly the table's sum for each customer.
func (d *deployment) awaitBill() {
	d.t.Helper()
	conn, err := pgx.Connect(d.t.Context(), d.url(application))
	d.must(err)
	defer conn.Close(d.t.Context())
	var want map[string]int
	sql := `SELECT json_object_agg(customer, sum) FROM (SELECT customer, sum(` + d.column + `) FROM messages GROUP BY 1) s`
	d.must(conn.QueryRow(d.t.Context(), sql).Scan(&want))
	d.await(endsWithin, func() error {
		got := map[string]int{}
		for _, e := range d.stripe.Ledger() {
			if e.Billed == 0 { // such as a paused lane's probe, which has no value
				continue
			}
			value, err := strconv.Atoi(e.Value)
			d.must(err)
			got[e.Customer] += value * int(e.Billed)
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("the bill is %v, want %v", got, want)
		}
		return nil
	})
}

// await polls slowly, since a condition may run a command.
func (d *deployment) await(within time.Duration, condition func() error) {
	d.t.Helper()
	tick := time.NewTicker(2 * time.Second)
	defer tick.Stop()
	deadline := time.Now().Add(within)
	for err := condition(); err != nil; err = condition() {
		if (<-tick.C).After(deadline) {
			d.t.Fatalf("after %v: %v", within, err)
		}
	}
}

func (d *deployment) path(name string) string { return filepath.Join(d.dir, name) }

func (d *deployment) write(name, text string) {
	d.must(os.WriteFile(d.path(name), []byte(text), 0o600))
}

func (d *deployment) freeAddress() string {
	address, err := process.FreeAddress()
	d.must(err)
	return address
}

func (d *deployment) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}
