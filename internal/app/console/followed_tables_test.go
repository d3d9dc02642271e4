package console

import (
	"fmt"
	"html"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const jobsSettings = `usage: {meters: {units: {}}, tables: {jobs: {tenant: account, at: at, meters: {units: {value: n}}}}}`

// newJobsSite follows the table jobs. The tenants a and b pay, and hobby is free. Row 1 of a was billed twice and taken
// back, and a row each of b and of hobby waits for a person.
func newJobsSite(t *testing.T) *site {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE jobs (id int PRIMARY KEY, account text, n int, at timestamptz DEFAULT now());
		INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('units', 'sum', 'test');
		INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('a', 'cus_a', true), ('b', 'cus_b', true), ('hobby', NULL, NULL);
		UPDATE weir.payers SET subscribed = '{"units": "{(,)}"}' WHERE customer IS NOT NULL`)
	s := siteOn(t, db.URL(), jobsSettings)
	s.db = db
	if _, err := s.admin.Settings.Usage.Followed().Apply(t.Context(), s.admin.Pool, true, time.Minute); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `INSERT INTO jobs VALUES (1, 'a', 100)`)
	db.Exec(t, `CREATE TABLE moved AS TABLE jobs; DELETE FROM jobs; INSERT INTO jobs TABLE moved`)
	db.Exec(t, `SELECT weir.review_rows(0)`) // as a relay does each minute
	comparer := follow.Comparer{DB: s.admin.Pool, Config: follow.DefaultComparison()}
	if err := comparer.All(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := (&pass.Cutter{DB: s.admin.Pool}).Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `SET LOCAL session_replication_role = replica; INSERT INTO jobs VALUES (2, 'b', 36), (3, 'hobby', 5000)`)
	return s
}

func TestFreeRowsAreNotUnbilled(t *testing.T) {
	s := newJobsSite(t)
	s.get("/").has("Not billed until you act 36").lacks("hobby")

	settle := "do=usage+settle&table=jobs&why=loaded&tenant=b"
	token := html.UnescapeString(s.post("/decisions", "of", settle).find(`name="token" value="([^"]*)"`))
	s.post("/decisions", "of", settle, "token", token, "reason", "new usage")
	s.get("/").has("Not billed until you act 0", "nothing is owed")
	s.get("/queue").lacks("Preview: bill")
	s.get("/operations/1").has("This usage is billed.", "36 units for tenant b", "1 asked for, 1 done").lacks("Where the items are")
}

func TestPagesSayEachThingOnce(t *testing.T) {
	s := newJobsSite(t)
	text := func(path string) string { return textOf(s.get(path).find(`(?s)<main id="main">(.*)</main>`)) }
	if queue := text("/queue"); strings.Count(queue, "the way a restore") != 1 {
		t.Errorf("the queue should describe the problem once:\n%s", queue)
	}
	customer := text("/customer?q=a")
	takenBack := strings.Index(customer, "weir has taken back 100")
	if takenBack < 0 || strings.Index(customer, "The application's tables") < takenBack {
		t.Errorf("the bill, with what was taken back, should come before the tables of all tenants:\n%s", customer)
	}
	s.get("/customer?q=b").lacks("taken back")
}

func TestAuditOfACustomersTablesNamesItsDatabase(t *testing.T) {
	one := newJobsSite(t)
	for _, path := range []string{"/customer?q=a", "/usage"} {
		one.get(path).has("weir usage audit")
	}
	eu := pgtest.Migrated(t)
	all := siteOn(t, "", fmt.Sprintf("databases: {eu: {url: %q}, us: {url: %q}}\n", eu.URL(), one.db.URL())+jobsSettings)
	for _, path := range []string{"/customer?q=a", "/db/eu/customer?q=a", "/db/us/usage"} {
		all.get(path).has("weir --database us usage audit").lacks("weir usage audit")
	}
}

func TestFollowedTablesInABrowser(t *testing.T) {
	pgtest.Long(t)
	s := newJobsSite(t)
	tab := s.tab()
	for _, path := range []string{"/", "/queue", "/customer?q=a"} {
		s.check(tab, path)
	}
}
