package cli

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	standard "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/postgres"
)

// The relay's quick start brings a row to its receiver, and leaves nothing running. Before its last step, the examples
// of the next page work on the same set-up.
func TestRelayQuickStart(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("the page's receiver needs python3")
	}
	s := newReader(t).open()
	steps := blocks(t, repository+"/docs/guide/1a-quick-start-outbox.md", "")
	cleanUp := len(steps) - 1
	s.follow(steps[:cleanUp]...)
	s.followWaysIn(t)
	s.follow(steps[cleanUp])
	s.run(`test -z "$(jobs -rp)"`)
	finds(t, s.db, `SELECT count(*)::text FROM pg_replication_slots WHERE slot_name = current_database()`, "0")
}

// followWaysIn adds a plain table and a meter to the quick start's relay, and waits for a message from each.
func (s *openShell) followWaysIn(t *testing.T) {
	page := repository + "/docs/relay/ways-in.md"
	table := blocks(t, repository+ownOutboxPage, "## A table for high volume")
	meter := blocks(t, page, "## Usage for a webhook or a broker")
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

// Going live with a webhook works in the roles that the page names, and a signed event and sum arrive over TLS.
func TestRelayGoesLive(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the receiver's certificate needs SSL_CERT_FILE")
	}
	d := &deployment{shell: newShell(t)}
	var received sync.Map // the latest body for each path
	receiver := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead {
			return
		}
		secret, err := standard.NewWebhook(strings.TrimSpace(textOf(d.dir + "/webhook-secret")))
		must(err)
		body, err := io.ReadAll(r.Body)
		must(err)
		if err := secret.Verify(body, r.Header); err != nil {
			t.Errorf("signature: %v", err)
		}
		received.Store(r.URL.Path, string(body))
	}))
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
	for _, step := range blocks(t, repository+"/docs/relay/going-live.md", "") {
		d.follow(step)
		if step.text == "weir run &\n" {
			d.follow(step) // the second host
		}
	}
	if got, _ := received.Load("/events"); got != `{"order": 17}` {
		t.Errorf("received %v", got)
	}
	pgtest.Eventually(t, time.Minute, func() bool {
		sum, arrived := received.Load("/usage")
		return arrived && strings.Contains(sum.(string), `"value": "1734"`)
	})
}
