package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	lab "github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/migrations"
)

// sharedAccount returns a sandbox with the meter tokens, and its URL.
func sharedAccount(t *testing.T) (*sandbox.Sandbox, string) {
	stripe := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	server := httptest.NewServer(stripe.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(stripe.Close)
	return stripe, server.URL
}

// enqueueTokens commits n items of one token, each for another customer.
func enqueueTokens(t *testing.T, db *pgtest.DB, n int) {
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 'acme', gen_random_uuid()::text, 'stripe', 'test', '1',
       jsonb_build_object('customer', 'cus_' || $1 || g, 'meter', 'tokens', 'value', '1', 'timestamp', extract(epoch FROM now())::bigint)
  FROM generate_series(1, $2::int) g`, db.Name(), n)
}

// serves runs weir run with a configuration until the test ends.
func serves(t *testing.T, config string, env ...string) {
	ctx, stop := context.WithCancel(t.Context())
	_, done := newCLI(t, append(env, "WEIR_CONFIG="+config)...).runBeside(ctx)
	t.Cleanup(func() { stop(); (<-done).wants(exitOK) })
}

// comesToAnswer waits until a request gets a status, and a body with all texts.
func comesToAnswer(t *testing.T, method, url, body string, status int, texts ...string) {
	t.Helper()
	pgtest.Eventually(t, time.Minute, func() error {
		request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
		if err != nil {
			return err
		}
		request.Header.Set("Authorization", "Bearer "+strings.Repeat("0123456789abcdef", 2))
		request.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		got, err := io.ReadAll(response.Body)
		if response.StatusCode != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(got), text) }) {
			return fmt.Errorf("%s %s: want %d and %q, got %d:\n%s", method, url, status, texts, response.StatusCode, got)
		}
		return err
	})
}

// One database streams, one is polled, one lacks the schema, and one never answers. Each goes its own way.
func TestRunServesEachDatabaseByItself(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu, us, bare := pgtest.Migrated(t), pgtest.Migrated(t), pgtest.New(t)
	mute, err := net.Listen("tcp", "127.0.0.1:0") // it accepts nobody
	must(err)
	t.Cleanup(func() { mute.Close() })
	stripe, url := sharedAccount(t)
	listen, err := lab.FreeAddress()
	must(err)
	intake, err := lab.FreeAddress()
	must(err)
	serves(t, saved(t.TempDir(), "weir.yaml", fmt.Sprintf(`
databases:
  mute: {url: "postgres://weir@%s/app"}
  eu: {url: %q, slot: %s}
  us: {url: %q, poll: true}
  bare: {url: %q, poll: true}
lanes: {stripe: {stripe: {key: sk_test_weir, url: %q}}}
usage: {meters: {tokens: {}}, ingest: {listen: %q}}
http: {listen: %q}
`, mute.Addr(), eu.URL(), eu.Name(), us.URL(), bare.URL(), url, intake, listen)), "WEIR_USAGE_INGEST_TOKEN="+strings.Repeat("0123456789abcdef", 2))
	billed := func(n int) {
		t.Helper()
		pgtest.Eventually(t, time.Minute, func() bool { return stripe.Totals().Billed == n })
	}
	enqueueTokens(t, eu, 2)
	enqueueTokens(t, us, 3)
	billed(5)

	at := "http://" + listen
	comesToAnswer(t, "GET", at+"/metrics", "", 200, `weir_database_up{database="eu"} 1`, `weir_database_up{database="us"} 1`,
		`weir_database_up{database="bare"} 0`, `weir_database_up{database="mute"} 0`,
		`weir_deliveries_total{database="eu",exporter="stripe",outcome="accepted"} 2`, `weir_deliveries_total{database="us",exporter="stripe",outcome="accepted"} 3`)
	comesToAnswer(t, "GET", at+"/healthz", "", 200)
	comesToAnswer(t, "GET", at+"/readyz", "", 200)
	comesToAnswer(t, "GET", at+"/readyz?database=mute", "", 503)
	comesToAnswer(t, "GET", at+"/healthz?database=bare", "", 503, "weir migrate up")
	comesToAnswer(t, "GET", at+"/healthz?database=asia", "", 404)
	comesToAnswer(t, "GET", at+"/status", "", 200, `"database": "bare"`, "weir migrate up", `"mode": "streaming"`)
	comesToAnswer(t, "POST", at+"/audit", "", 400, "?database=LABEL")
	comesToAnswer(t, "POST", at+"/audit?database=eu", "", 200)

	must(migrations.Up(t.Context(), bare.URL()))
	enqueueTokens(t, bare, 1)
	billed(6)

	event := fmt.Sprintf(`{"specversion": "1.0", "id": "e1", "source": "api", "type": "tokens", "subject": "acme", "time": %q, "data": {"value": 7}}`, time.Now().Format(time.RFC3339))
	comesToAnswer(t, "POST", "http://"+intake+"/v1/events", event, 404, "/databases/LABEL/v1/events")
	comesToAnswer(t, "POST", "http://"+intake+"/databases/us/v1/events", event, 204)
	for db, want := range map[*pgtest.DB]int{us: 7, eu: 0} {
		var got int
		if err := db.Pool().QueryRow(t.Context(), `SELECT coalesce(sum(value), 0)::int FROM weir.usage`).Scan(&got); err != nil || got != want {
			t.Errorf("%s has the usage %d, %v; want %d", db.Name(), got, err, want)
		}
	}
}

// Two groups with a backlog in each database stay within the lane's rate together. A slow machine only helps them.
func TestGroupsShareTheRate(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const rate, each = 40, 50
	stripe, url := sharedAccount(t)
	text := fmt.Sprintf("http: {listen: 'off'}\nlanes: {stripe: {stripe: {key: sk_test_weir, url: %q, rate: %d}}}\ndatabases:\n", url, rate)
	groups := []string{"a", "a", "a", "b"}
	for i, group := range groups {
		db := pgtest.Migrated(t)
		enqueueTokens(t, db, each)
		text += fmt.Sprintf("  d%d: {url: %q, poll: true, group: %s}\n", i, db.URL(), group)
	}
	config := saved(t.TempDir(), "weir.yaml", text)
	began := time.Now()
	serves(t, config, "WEIR_RELAY_GROUP=a")
	serves(t, config, "WEIR_RELAY_GROUP=b")
	pgtest.Eventually(t, 2*time.Minute, func() bool { return stripe.Totals().Billed == each*len(groups) })
	entries := stripe.Ledger()
	slices.SortFunc(entries, func(a, b sandbox.Entry) int { return a.FirstReceived.Compare(b.FirstReceived) })
	for i, e := range entries {
		if took := e.FirstReceived.Sub(began); float64(i) > rate*took.Seconds()+2 { // each process may begin with one call
			t.Fatalf("%d calls within %v, at a rate of %d", i+1, took, rate)
		}
	}
}

// The list and the commands of the manual's page work as they stand there, once the variables name real databases.
func TestDatabasesPage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	page := blocks(t, repository+"/docs/operate/several-servers.md", "")
	eu, us := pgtest.New(t), pgtest.New(t)
	_, url := sharedAccount(t)
	c := newCLI(t, "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", page[0].text), "WEIR_DATABASES_EU_URL="+eu.URL(), "WEIR_DATABASES_US_URL="+us.URL(),
		"WEIR_REPLICATION_ENABLED=false", "WEIR_HTTP_LISTEN=off", "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_STRIPE_URL="+url)
	for line := range strings.Lines(page[1].text) {
		c.run(strings.Fields(line)[1:]...).wants(exitOK)
	}
	enqueueTokens(t, us, 1)
	c.run("list").wants(exitUsage, "--database LABEL", "eu, us")
	c.run("list", "--database", "us").wants(exitOK, "pending")
}

// A wait that may still end by itself needs nobody yet, as in the console.
func TestStatusOfSeveralDatabasesCountsNoYoungWait(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu := pgtest.Migrated(t)
	us := pgtest.Migrated(t)
	stripe, url := sharedAccount(t)
	config := saved(t.TempDir(), "weir.yaml", fmt.Sprintf(`
databases:
  eu: {url: %q, poll: true}
  us: {url: %q, poll: true}
lanes: {stripe: {stripe: {key: sk_test_weir, url: %q}}}
http: {listen: "off"}
`, eu.URL(), us.URL(), url))
	serves(t, config)
	c := newCLI(t, "WEIR_CONFIG="+config)
	comesToShow := func(text string, needsInEU int) {
		t.Helper()
		row := regexp.MustCompile(fmt.Sprintf(`(?m)^eu .* %d$`, needsInEU))
		pgtest.Eventually(t, time.Minute, func() error {
			if shown := c.run("status").stdout; !strings.Contains(shown, text) || !row.MatchString(shown) {
				return fmt.Errorf("want %q, and %d under NEEDS YOU for eu:\n%s", text, needsInEU, shown)
			}
			return nil
		})
	}

	stripe.Down(true) // the relay may not have heard of the pause
	var preview struct{ Token string }
	c.run("pause", "stripe", "--database", "eu", "--json").wants(exitOK).json(&preview)
	c.run("pause", "stripe", "--database", "eu", "--yes", "--token", preview.Token, "--reason", "maintenance").wants(exitOK)
	enqueueTokens(t, eu, 1)
	comesToShow("Nothing needs you yet", 0)

	eu.Exec(t, `
		INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, quarantine_reason, payload)
		VALUES ('acme', 'a', 'stripe', 'test', '1', 'unknown_meter', '{}')`)
	comesToShow("quarantined", 2)
}
