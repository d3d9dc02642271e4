package cli

import (
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	lab "github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/migrations"
)

// examples/marks/README.md leads from a table to a bill as its steps stand there, with the roles of docs/operate/roles.md.
func TestSubscriptionSteps(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	page := repository + "/examples/marks/README.md"
	server := pgtest.Installed(t, nil)
	owner, err := url.Parse(server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	owner.RawQuery = "sslmode=disable"
	as := func(role string) string {
		u := *owner
		u.User = url.UserPassword(role, "a-long-secret")
		return u.String()
	}
	psql := func(sql string) string {
		return fmt.Sprintf("psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 '%s' <<'SQL'\n%s\nSQL\n", owner, sql)
	}
	c := newCLI(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "labels"}}})
	listen := "127.0.0.1:" + freePort(t)
	s := newShell(t, append(c.env, "WEIR_DATABASE_URL="+as("weir_relay"), "WEIR_DATABASE_REPLICATION_URL="+as("weir_stream"), "WEIR_HTTP_LISTEN="+listen)...)
	roles := blocks(t, repository+"/docs/operate/roles.md", "## Privileges")[0].text + migrations.Roles{Producer: "app"}.SQL()
	script := "set -e\ntrap 'kill $(jobs -p); wait' EXIT\n" + psql(strings.ReplaceAll(roles, "'…'", "'a-long-secret'"))
	for _, step := range blocks(t, page, "## From a table to its items") {
		switch step.language {
		case "sql":
			script += psql(step.text)
		case "yaml":
			saved(s.dir, "weir.yaml", step.text)
		default:
			script += step.text
		}
	}
	output := s.paste(script + `timeout 120 sh -c 'until weir list | grep -q accepted; do :; done'`)
	if usage := stripe.Usage(); len(usage) != 1 || usage[0].Value.String() != "3" || !strings.Contains(output, "orders has enqueued 0 items") {
		t.Fatalf("Stripe bills %+v:\n%s", usage, output)
	}

	// Rows that commit while no relay runs, a bad one among them.
	s.paste(fmt.Sprintf("WEIR_DATABASE_URL='%s' weir migrate up", owner))
	s.paste(psql(blocks(t, page, "## Without the wait")[0].text + `INSERT INTO orders (account, labels) VALUES ('', 1), ('cus_Q1', 4), ('cus_Q1', 0);`))
	saved(s.dir, "other.yaml", fmt.Sprintf("database: {url: %q, replication_url: %q}\nhttp: {listen: %q}\nlanes: {stripe: {type: 'null'}}\nsubscriptions: {orders: {}}\n",
		as("weir_relay"), as("weir_stream"), listen))
	relay, err := lab.Start(lab.Options{Program: os.Args[0], Config: filepath.Join(s.dir, "other.yaml"), Home: s.dir, Listen: listen, Log: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	defer relay.Kill() //nolint:errcheck // the test is over
	for _, metric := range []string{"weir_subscription_items_total", "weir_subscription_skipped_rows_total"} {
		pgtest.Eventually(t, time.Minute, func() bool { n, _ := relay.Metric(t.Context(), metric, ""); return n == 1 })
	}
	output = s.paste(`weir subscriptions; echo "exit $?"; weir doctor`, exitFindings)
	for _, want := range []string{"orders  2      2        0        1", "  3: new row for relation", "exit 3", "orders: 1 row can't become items"} {
		if !strings.Contains(output, want) {
			t.Errorf("want %q in\n%s", want, output)
		}
	}
	output = s.paste(psql(`INSERT INTO orders (account, labels, weir_orders) VALUES ('a', 1, '999999999999')`)+`weir subscriptions`, exitFindings)
	if !strings.Contains(output, "hasn't given out") {
		t.Errorf("a stopped subscription doesn't say why:\n%s", output)
	}
}
