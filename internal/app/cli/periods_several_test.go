package cli

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// sharded is subscribed with several databases, which share the sandbox and the configuration.
type sharded struct {
	*subscribed
	in       map[string]*subscribed // by label
	settings string
}

func newSharded(t *testing.T, labels ...string) *sharded {
	s := &sharded{subscribed: newSubscribed(t, sandbox.Readings{}), in: map[string]*subscribed{}}
	s.env = slices.DeleteFunc(s.env, func(v string) bool { return strings.HasPrefix(v, "WEIR_DATABASE_URL=") })
	for _, v := range s.env {
		if file, is := strings.CutPrefix(v, "WEIR_CONFIG="); is {
			text, err := os.ReadFile(file)
			must(err)
			s.settings = string(text)
		}
	}
	for _, label := range labels {
		one := *s.subscribed
		one.db = pgtest.Migrated(t)
		s.in[label] = &one
	}
	s.list(labels...)
	return s
}

// list lists the databases in an order. A label that ends in ! is down.
func (s *sharded) list(labels ...string) {
	text := s.settings + "databases:\n"
	for _, label := range labels {
		entry := stopped
		label, down := strings.CutSuffix(label, "!")
		if !down {
			entry = polled(s.in[label].db)
		}
		text += fmt.Sprintf("  %s: {%s}\n", label, entry)
	}
	s.env = override(s.env, []string{"WEIR_CONFIG=" + saved(s.t.TempDir(), "weir.yaml", text)})
}

// relays runs the relays of some databases once, in that order, with all their windows due.
func (s *sharded) relays(labels ...string) {
	s.t.Helper()
	s.sandbox.SetTime(time.Now())
	for _, label := range labels {
		s.in[label].db.Exec(s.t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
		s.in[label].db.Exec(s.t, `UPDATE weir.audits SET next_at = now() WHERE kind = 'periods/stripe'`)
		s.run("run", "--once", "--database", label).wants(exitOK)
	}
}

// says checks the output of a command whose exit code depends on more than the test.
func (s *sharded) says(want string, args ...string) {
	s.t.Helper()
	if out := s.run(args...).stdout; !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		s.t.Errorf("want %q in\n%s", want, out)
	}
}

func TestEachDatabaseGetsItsOwnPeriods(t *testing.T) {
	pgtest.Long(t)
	s := newSharded(t, "eu", "us", "ap")
	eu, us, ap := s.in["eu"], s.in["us"], s.in["ap"]
	for _, customer := range []string{"a", "b", "c", "d"} {
		s.subscribe(time.Hour, customer, "classic", "tokens")
	}
	us.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_a', 'cus_a')`)
	ap.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_c', 'cus_c')`)

	// A tenant's first usage lies on both sides of an edge. No relay has served the first database yet.
	us.use(time.Hour-time.Second, "b", "tokens", 1)
	us.use(time.Hour+5*time.Second, "b", "tokens", 2)
	s.relays("us")
	us.has("0", `SELECT count(*)::text FROM weir.periods`)
	if out := s.run("doctor", "--offline", "--database", "us").stdout; strings.Contains(out, "billing periods") {
		t.Error(out)
	}
	us.db.Exec(t, `UPDATE weir.audits SET result = (result::jsonb || jsonb_build_object('awaited', now() - interval '2 hours'))::json WHERE kind = 'periods/stripe'`)
	s.says("billing periods from database eu, but has received none", "doctor", "--offline", "--database", "us")

	s.list("eu", "us", "ap!")
	s.relays("eu", "us")
	eu.edges("")
	us.edges("a 60 period {tokens}, a 1500 period {tokens}, b 60 period {tokens}, b 1500 period {tokens}")
	us.has("cus_a cus_b", `SELECT string_agg(customer, ' ' ORDER BY customer) FROM weir.periods`)
	us.has("1 2", `SELECT string_agg(trim_scale(total)::text, ' ' ORDER BY from_at) FROM weir.windows`)
	s.says("couldn't pass on billing periods to database ap", "doctor", "--offline", "--database", "eu")
	if out := s.run("doctor", "--offline", "--database", "us").stdout; strings.Contains(out, "billing periods") {
		t.Error(out)
	}

	s.list("eu", "us", "ap")
	s.relays("eu")
	ap.edges("c 60 period {tokens}, c 1500 period {tokens}")
	us.db.Exec(t, `UPDATE weir.audits SET result = (result::jsonb || jsonb_build_object('given', now() - interval '2 hours'))::json WHERE kind = 'periods/stripe'`)
	s.run("doctor", "--offline", "--database", "us").wants(exitFindings, "from database eu, but has received none for 2h")
}

// A listing doesn't show that a price has changed, so a database that becomes the first must not start from one.
func TestPeriodsSurviveAnotherOrder(t *testing.T) {
	pgtest.Long(t)
	s := newSharded(t, "eu", "us", "ap")
	sub := s.subscribe(0, "c", "classic", "seats")
	s.in["ap"].db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_c', 'cus_c')`)
	s.relays("eu")
	s.ask(recently, http.MethodPost, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+s.price("seats"))
	s.relays("eu")
	const edges = "c 0 period {seats}, c 590 period {seats}, c 1440 period {seats}"
	s.in["ap"].edges(edges)

	s.list("us", "eu!", "ap")
	for range 2 {
		s.relays("us")
		s.in["ap"].edges(edges)
	}
	s.in["ap"].has("us 2", `SELECT result ->> 'from' || ' ' || (SELECT count(*) FROM weir.periods) FROM weir.audits WHERE kind = 'periods/stripe'`)
	s.subscribe(recently+time.Minute, "d", "classic", "tokens")
	s.in["eu"].db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_d', 'cus_d')`)
	s.list("us", "eu", "ap")
	s.relays("us", "us")
	s.in["eu"].edges("d 591 period {tokens}, d 2031 period {tokens}")
	s.in["eu"].has("cus_d", `SELECT string_agg(customer, ' ') FROM weir.periods`)
	s.in["ap"].edges(edges)
}

func TestInvoicesOfSeveralDatabases(t *testing.T) {
	pgtest.Long(t)
	s := newSharded(t, "eu", "us")
	s.subscribe(0, "c", "classic", "tokens")
	s.in["eu"].use(time.Hour, "c", "tokens", 80)
	s.in["us"].use(time.Hour, "c", "tokens", 40)
	s.relays("eu", "us", "eu", "us")
	s.in["us"].has("true", `SELECT (invoices_at IS NOT NULL)::text FROM weir.reconcilers`)
	s.invoiced("c[{120}]")
	s.run("invoices").wants(exitOK, "1 equal, 0 differ")
	s.in["us"].db.Exec(t, `SELECT weir.enqueue('t', 'unsent', 'test', '1', jsonb_build_object('customer', 'cus_c', 'meter', 'tokens', 'value', '7', 'timestamp', $1::bigint))`,
		s.zero.Add(time.Hour).Unix())
	s.run("invoices", "--database", "us").wants(exitFindings, " 7 still unsent (1 item: us/2)")
	s.in["us"].has("0", `SELECT count(*)::text FROM weir.invoice_lines`)

	s.list("eu", "us!")
	s.run("invoices").wants(exitFailed, "0 equal, 0 differ", "The comparison is incomplete: database us: ")
	s.run("invoices", "late").wants(exitFindings, "may be out of date", "database us", " 7 still unsent", "weir status")
	s.run("invoices", "write-off").wants(exitFailed, "can't be compared", "database us")
	s.run("invoices", "carry").wants(exitFailed, "can't be compared", "database us")
	s.in["eu"].db.Exec(t, `UPDATE weir.reconcilers SET invoices_next_at = now()`)
	s.run("run", "--once", "--database", "eu").wants(exitOK)
	s.says("not compared: database us: ", "doctor", "--offline", "--database", "eu")
	s.says("not compared: database us: ", "status")

	s.list("eu", "us")
	s.in["us"].db.Exec(t, `UPDATE weir.home SET history = split_part(history, '/', 1) || '/00000001/1', seen_at = now()`)
	s.run("invoices").wants(exitFailed, "database us: this database is a copy of another database", "weir adopt --database us")
}

// The tenant's period goes on in the other database, which alone repeats its level in the next one.
func TestMovedTenantIsInvoicedOnce(t *testing.T) {
	pgtest.Long(t)
	s := newSharded(t, "eu", "us", "ap")
	us, ap := s.in["us"], s.in["ap"]
	sub := s.ask(0, http.MethodPost, "/v1/subscriptions", "customer=cus_c&items[0][price]="+s.price("seats")+"&items[1][price]="+s.price("disk"))
	us.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_c', 'cus_c')`)
	s.relays("eu")
	us.use(time.Hour, "c", "seats", 10)
	us.use(time.Hour, "c", "disk", 50)
	s.relays("us", "ap", "eu", "us")
	s.yes("usage", "move", "cus_c", "--database", "us", "--to", "ap", "--reason", "a test").wants(exitOK)
	ap.use(3*time.Hour, "c", "seats", 12)
	ap.use(3*time.Hour, "c", "disk", 30)
	s.relays("ap", "eu", "ap", "us")
	ap.edges("c 0 period {disk,seats}, c 1440 period {disk,seats}")

	s.ask(recently, http.MethodPost, "/v1/subscriptions/"+sub.ID, "billing_cycle_anchor=now")
	s.relays("eu", "us", "ap", "us", "ap")
	us.has("0", `SELECT count(*)::text FROM weir.outbox WHERE subject_ref LIKE '%disk%' AND (payload ->> 'timestamp')::timestamptz >= $1`, s.zero.Add(recently))
	// The reset is backdated, so the first invoice lacks all of the period's usage.
	s.invoiced("c[{0} {0}] c[{0} {30}]")
	s.run("invoices").wants(exitFindings, " 12 too little", " 30 too little", "2 equal, 2 differ")
}
