package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	keyedCalls    = `CREATE TABLE calls (id serial PRIMARY KEY, tokens int DEFAULT 10, account text DEFAULT 'cus_a', at timestamptz DEFAULT now())`
	recordedCalls = "usage:\n  meters: {tokens: {}}\n"
)

// followedCalls returns settings whose meter has further fields in the table's entry.
func followedCalls(fields string) string {
	return recordedCalls + "  tables: {calls: {tenant: account, at: at, meters: {tokens: {" + fields + "}}}}\n"
}

func sinceField(t time.Time) string { return "since: " + t.UTC().Format(time.RFC3339Nano) }

// The table is so large that its last comparison has used up the budget for the next hours.
func TestReloadedFreshRowsAreInvoicedOnce(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct{ latest, remove string }{
		"truncated":     {`date_trunc('second', now()) + '1 us'`, `TRUNCATE calls`},
		"deleted":       {`date_trunc('second', now()) + '1 us'`, `DELETE FROM calls`},
		"whole seconds": {`date_trunc('second', now())`, `DELETE FROM calls`},
	} {
		t.Run(name, func(t *testing.T) {
			s := newMonthlyPayer(t, keyedCalls, followedCalls(""))
			s.db.Exec(t, `INSERT INTO calls (at) SELECT `+c.latest+` - i * interval '30 s' FROM generate_series(1, 300) i`)
			s.run("run", "--once", "--flush").wants(exitOK)
			s.db.Exec(t, `CREATE TABLE backup AS TABLE calls;`+c.remove)
			s.run("run", "--once").wants(exitOK)
			s.db.Exec(t, `UPDATE weir.comparisons
			                 SET pages = 1000000, took = '1 min', began_at = began_at - interval '10 min', compared_at = compared_at - interval '10 min'`)

			s.db.Exec(t, `INSERT INTO calls (tokens, account, at) SELECT tokens, account, at FROM backup`)
			s.run("run", "--once", "--flush")
			s.has("300", `SELECT count(*)::text FROM weir.waiting_usage WHERE reason = 'reinserted'`)
			s.invoicedAtTheMonthsEnd("a[{3000}]")
		})
	}
}

// The first installation bills 3,000 tokens. 50 more are used in an hour without weir, and 7 after its return.
func TestReinstallWithSinceBillsOnlyTheGap(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, keyedCalls, followedCalls(""))
	s.db.Exec(t, `INSERT INTO calls (at) SELECT now() - interval '5 hours' - i % 3 * interval '1 day' FROM generate_series(1, 300) i`)
	s.run("run", "--once", "--flush").wants(exitOK)
	var removal struct{ Token string }
	s.run("migrate", "remove", "--json").json(&removal)
	s.run("migrate", "remove", "--yes", "--token", removal.Token).wants(exitOK)
	s.db.Exec(t, `INSERT INTO calls (tokens, at) VALUES (50, now() - interval '2 hours')`)
	s.sandbox.Advance(25 * time.Hour) // Stripe forgets the identifiers

	configure(t, s.cli, followedCalls(sinceField(s.zero)))
	s.run("migrate", "up").wants(exitOK)
	s.db.Exec(t, `INSERT INTO calls (tokens) VALUES (7)`)
	s.run("run", "--once", "--flush")
	s.run("status").wants(exitOK, "`since` may cover usage")
	s.env = append(s.env, "WEIR_RECONCILE_GRACE=1ms") // stands for the quarter of an hour that recover waits
	s.confirm("the first installation has sent it", "recover", "--lane", "stripe", "--error", "already_counted").wants(exitOK)
	s.has("0", `SELECT count(*)::text FROM weir.deliveries WHERE state NOT IN ('accepted', 'confirmed')`)
	s.invoicedAtTheMonthsEnd("a[{3057}]")
}

func TestFirstBackfillNeedsNobody(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, keyedCalls, recordedCalls)
	s.db.Exec(t, `INSERT INTO calls (at) SELECT now() - i * interval '10 min' FROM generate_series(0, 299) i`)
	configure(t, s.cli, followedCalls(sinceField(s.zero)))
	s.run("migrate", "up").wants(exitOK)
	s.run("run", "--once", "--flush").wants(exitOK)
	s.db.Exec(t, `INSERT INTO calls (tokens) VALUES (7)`)
	s.run("run", "--once", "--flush").wants(exitOK)
	s.invoicedAtTheMonthsEnd("a[{3007}]")
}

// The first installation has billed 400 tokens of an hour that ends with 650. A person takes the whole hour for billed.
func TestRestOfAPartlyBilledHourIsNamedAfterAReinstall(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, keyedCalls, followedCalls(""))
	const call = `INSERT INTO calls (tokens, at) VALUES ($1, $2)`
	hour := time.Now().Add(-3 * time.Hour).Truncate(time.Hour)
	s.db.Exec(t, call, 400, hour.Add(10*time.Minute))
	s.run("run", "--once", "--flush").wants(exitOK)
	var removal struct{ Token string }
	s.run("migrate", "remove", "--json").json(&removal)
	s.run("migrate", "remove", "--yes", "--token", removal.Token).wants(exitOK)
	s.db.Exec(t, call, 250, hour.Add(20*time.Minute))
	s.sandbox.Advance(25 * time.Hour) // Stripe forgets the identifiers

	configure(t, s.cli, followedCalls(sinceField(s.zero)))
	s.run("migrate", "up").wants(exitOK)
	s.run("run", "--once", "--flush")
	s.env = append(s.env, "WEIR_RECONCILE_GRACE=1ms", "WEIR_RECONCILE_INTERVAL=1ms")
	s.run("status").wants(exitOK, "recover ID --as accepted")
	s.confirm("the first installation has sent it", "recover", "1", "--as", "accepted").wants(exitOK)
	s.run("run", "--once")
	s.run("run", "--once")
	s.run("status").wants(exitOK, "Stripe lacks 250 `tokens`")
	s.invoicedAtTheMonthsEnd("a[{400}]")
}

// A table has a peak of 8 from before weir followed it. In the next period it has one of 3.
func TestPeakOfExistingRowsIsBilledOnce(t *testing.T) {
	pgtest.Long(t)
	const settings = `usage:
  meters: {seats: {aggregate: max, repeat: false, carry_forward: true, write_off_up_to: 1%s}}
  tables: {calls: {tenant: account, at: at, meters: {seats: {value: tokens, %s}}}}`
	for name, c := range map[string]struct {
		oldJob         bool
		before, answer string
		want           string
	}{
		"another job has reported it in another hour": {oldJob: true, want: "c[{8}] c[{3}]"},
		"nobody has":                  {answer: ", shadow: false", want: "c[{0}] c[{11}]"},
		"the settings say so at once": {before: ", shadow: false", want: "c[{8}] c[{3}]"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.subscribe(0, "c", "classic", "seats")
			d.db.Exec(t, keyedCalls)
			d.db.Exec(t, `INSERT INTO calls (account, tokens, at) VALUES ('cus_c', 8, $1)`, d.zero.Add(time.Hour))
			if c.oldJob {
				d.ask(4*time.Hour, http.MethodPost, "/v1/billing/meter_events", "event_name=seats&payload[stripe_customer_id]=cus_c&payload[value]=8")
			}
			d.configure(fmt.Sprintf(settings, c.before, sinceField(d.zero)))
			d.run("migrate", "up").wants(exitOK)
			d.sendAt(8 * time.Hour)
			d.compareNow()
			if asked := d.problemsOf("held.reported_before"); (len(asked) == 1) != (c.before == "") {
				t.Errorf("the questions are %+v", asked)
			}

			if c.oldJob {
				var preview struct{ Token string }
				writeOff := []string{"usage", "write-off", "--held", "reported_before"}
				d.run(append(writeOff, "--json")...).json(&preview)
				d.run(append(writeOff, "--yes", "--token", preview.Token, "--reason", "the cron job has reported it")...).wants(exitOK)
			}
			d.configure(fmt.Sprintf(settings, c.before+c.answer, sinceField(d.zero)))
			d.db.Exec(t, `INSERT INTO calls (account, tokens) VALUES ('cus_c', 3)`)
			d.sendAt(time.Since(d.zero))
			d.compareNow()
			if asked := d.problemsOf("held.reported_before"); asked != nil {
				t.Errorf("after the answer: %+v", asked)
			}
			d.invoiced(c.want)
		})
	}
	t.Run("a new customer's row has waited for the meter", func(t *testing.T) {
		d := newInvoicedDay(t, sandbox.Readings{})
		d.subscribe(0, "c", "classic", "seats")
		d.subscribe(time.Minute, "d", "classic", "seats")
		d.db.Exec(t, keyedCalls)
		d.db.Exec(t, `INSERT INTO calls (account, tokens, at) VALUES ('cus_c', 8, $1)`, d.zero.Add(25*time.Hour))
		decided := fmt.Sprintf(settings, "", sinceField(d.zero))
		d.configure(strings.Replace(decided, "repeat: false, ", "", 1))
		d.run("migrate", "up").wants(exitOK)
		d.db.Exec(t, `INSERT INTO calls (account, tokens) VALUES ('cus_d', 3)`)
		d.sendAt(time.Since(d.zero))
		d.has("1", `SELECT count(*)::text FROM weir.strays WHERE tenant_key = 'cus_d'`)

		d.configure(decided)
		d.sendAt(time.Since(d.zero))
		d.compareNow()
		d.has("cus_c", `SELECT string_agg(tenant_key, ' ') FROM weir.windows WHERE held = 'reported_before'`)
		d.invoiced("c[{0}] d[{0}] c[{0}] d[{3}]")
	})
}
