package cli

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// The outbox's quick start brings a row to Stripe and one to its receiver, and leaves nothing running. Before its last
// step, two other ways in work on the same set-up.
func TestRelayQuickStart(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("the page's receiver needs python3")
	}
	s := newReader(t).open()
	steps := blocks(t, repository+outboxQuickStart, "")
	cleanUp := len(steps) - 1
	s.follow(steps[:cleanUp]...)
	s.followWaysIn(t)
	s.follow(steps[cleanUp])
	s.run(`test -z "$(jobs -rp)"`)
	finds(t, s.db, `SELECT count(*)::text FROM pg_replication_slots WHERE slot_name = current_database()`, "0")
}

// followWaysIn adds a plain table and a meter to the quick start's relay, and waits for a message from each.
func (s *openShell) followWaysIn(t *testing.T) {
	table := blocks(t, repository+ownOutboxPage, "## A table for high volume")
	meter := blocks(t, repository+"/docs/destinations/messages.md", "## Sums of raw usage")
	recent := strings.NewReplacer("2026-03-01", time.Now().UTC().AddDate(0, 0, -1).Format(time.DateOnly))

	s.run("kill $relay; wait $relay")
	s.follow(table[0], table[1], meter[0])
	s.run(pastable(s.run("! weir migrate up"))[0])
	s.follow(
		block{"sql", `INSERT INTO public.outbox (tenant, kind, payload) VALUES ('acme', 'order', '{"order": 18}');` + "\n"},
		block{"sql", recent.Replace(meter[1].text)},
		block{"sh", "weir run & relay=$!\n"},
		block{"sh", "weir usage flush --tenant acme\n"}, // instead of waiting for two minutes
		block{"sh", "cat received\n"},
		block{"text", `{"order": 18} … ` + recent.Replace(meter[2].text)},
	)
}

// Going live works without its lane for Stripe, and a signed event and sum arrive over TLS.
func TestRelayGoesLive(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the receiver's certificate needs SSL_CERT_FILE")
	}
	d := &deployment{shell: newShell(t)}
	receiver := httptest.NewTLSServer(http.HandlerFunc(d.receive))
	t.Cleanup(receiver.Close)

	cluster := pgtest.Cluster(t, postgres.Options{})
	server, err := url.Parse(cluster.URL("postgres"))
	must(err)
	d.local = strings.NewReplacer(
		"db.internal", server.Host,
		"sslmode=verify-full", "sslmode=disable",
		"/etc/weir", d.dir,
		"PASSWORD '…'", "PASSWORD 'of-the-guide'",
		"0.0.0.0:9464", "127.0.0.1:0",
		"https://hooks.internal", receiver.URL,
		"10.0.0.0/8", "127.0.0.1/32",
	)
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: receiver.Certificate().Raw})
	d.env = append(d.env,
		"SSL_CERT_FILE="+saved(d.dir, "authority.pem", string(authority)),
		"PGPASSFILE="+saved(d.dir, "pgpass", cluster.PasswordLine()+"*:*:*:*:of-the-guide\n"),
	)
	d.run("psql postgres://postgres@db.internal/postgres -c 'CREATE DATABASE app'")
	d.sql("postgres", `CREATE ROLE app_owner LOGIN PASSWORD '…'; CREATE ROLE app LOGIN PASSWORD '…'`)

	d.follow(goingLive(t, "## 1. Prepare Postgres")...)
	d.follow(goingLive(t, "## 2. Create the roles")...)
	settings := goingLive(t, "## 3. Write the settings")
	webhook := furtherUse(t, "## A webhook")
	withoutLanes, _, _ := strings.Cut(settings[0].text, "lanes:\n")
	settings[0].text = withoutLanes + webhook[0].text + laneOfSums
	d.follow(webhook[1])
	d.follow(settings...)
	d.follow(goingLive(t, "## 4. Install the schema")...)
	d.run("weir doctor")
	d.prints("ok    privileges: role weir_relay has all that weir needs … ok    replication: connects")
	start := goingLive(t, "## 6. Start the relays")[0]
	d.follow(start, start) // two hosts

	d.follow(webhook[2])
	d.run("weir list --database-url postgres://oncall@db.internal/app")
	d.prints("accepted  events    acme    order:17")
	d.checkTheMessage()

	d.sql("app", `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('acme', 'tokens', 1734); CALL weir.flush_usage('acme');`)
	pgtest.Eventually(t, time.Minute, func() bool {
		sum, arrived := d.received.Load("/usage")
		return arrived && strings.Contains(sum.(string), `"value": "1734"`)
	})
}

// laneOfSums gives usage a lane of its own, as docs/destinations/messages.md advises.
const laneOfSums = `  sums:
    type: webhook
    remove: accepted
    keep: 36d
    webhook: {url: "https://hooks.internal/usage", networks: [10.0.0.0/8], secret_file: /etc/weir/webhook-secret}
usage:
  meters:
    tokens: {lane: sums}
`
