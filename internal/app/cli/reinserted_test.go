package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// weeklyPayer is cus_a, whose subscription costs a cent a token and was renewed a day ago. The sandbox starts before
// that renewal. In its statements, $day is a date of the earlier week, and $time a moment of that day.
type weeklyPayer struct {
	*subscribed
	day time.Time
}

func newWeeklyPayer(t *testing.T, table, entry string) weeklyPayer {
	t.Parallel()
	c, db := onDatabase(t)
	s := &subscribed{cli: c, db: db, zero: time.Now().Add(-8 * 24 * time.Hour).Truncate(time.Hour)}
	s.sandbox = sandbox.New(sandbox.Config{
		Start:  s.zero,
		Meters: []sandbox.Meter{{EventName: "tokens"}},
		Keys:   []sandbox.Key{{Secret: "sk_test_admin"}},
	})
	server := httptest.NewServer(s.sandbox.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.sandbox.Close)
	c.env = append(c.env, "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=sk_test_admin")
	p := weeklyPayer{subscribed: s, day: time.Now().Add(-48 * time.Hour).Truncate(24 * time.Hour)}
	db.Exec(t, `CREATE TABLE work (account text DEFAULT 'cus_a', tokens int, `+table+`)`)
	p.deploy(entry)

	price := s.ask(0, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p"+
		"&recurring[interval]=week&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens")
	s.ask(0, http.MethodPost, "/v1/subscriptions", "customer=cus_a&items[0][price]="+price.ID)
	s.sandbox.SetTime(s.zero.Add(7*24*time.Hour - 10*time.Minute))
	return p
}

// deploy applies the table's entry, whose meter bills the column tokens unless the entry says otherwise.
func (p weeklyPayer) deploy(entry string) {
	p.t.Helper()
	if !strings.Contains(entry, "meters:") {
		entry += ", meters: {tokens: {}}"
	}
	configure(p.t, p.cli, `
reconcile: {interval: 1ms, grace: 1ms}
usage:
  meters: {tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}}
  tables: {work: {tenant: account, time_zone: UTC, `+entry+`}}`)
	p.run("migrate", "up").wants(exitOK)
}

// do commits each statement, and lets a relay run after it.
func (p weeklyPayer) do(statements ...string) {
	p.t.Helper()
	moments := strings.NewReplacer(
		"$day", p.day.UTC().Format("date '2006-01-02'"),
		"$time", p.day.Add(time.Minute+time.Microsecond).UTC().Format("timestamptz '2006-01-02 15:04:05.000000Z'"))
	for _, sql := range statements {
		p.db.Exec(p.t, moments.Replace(sql))
		p.run("run", "--once", "--flush")
	}
}

// renew lets Stripe finalize the earlier week's invoice.
func (p weeklyPayer) renew() {
	(&invoicedDay{subscribed: p.subscribed}).sendAt(p.sandbox.Now().Sub(p.zero))
	p.sandbox.SetTime(time.Now().Add(time.Minute))
	p.run("run", "--once")
}

// paid checks the cents of the earlier week's invoice and of the next one.
func (p weeklyPayer) paid(first, second int) {
	p.t.Helper()
	p.run("run", "--once", "--flush")
	p.db.Exec(p.t, `UPDATE weir.reconcilers SET invoices_next_at = now()`)
	p.run("run", "--once")
	p.has("0", `SELECT count(*)::text FROM weir.waiting_usage`)
	p.sandbox.Advance(6 * 24 * time.Hour)
	p.invoiced(fmt.Sprintf("a[{%d}] a[{%d}]", first, second))
}

func TestReinsertedRowsAreInvoicedByTheAnswer(t *testing.T) {
	pgtest.Long(t)
	const (
		serial = `id serial PRIMARY KEY, at timestamptz`
		tasks  = `INSERT INTO work (tokens, at) SELECT 10 + i, $time + i * interval '1 s' FROM generate_series(1, 40) i`
		next   = `WITH done AS (DELETE FROM work RETURNING *) INSERT INTO work (tokens, at) SELECT tokens, at FROM done`
		parts  = serial + `) PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF work DEFAULT; CREATE TABLE backup (LIKE work`
		lose   = `INSERT INTO backup TABLE work; TRUNCATE part`
		refill = `INSERT INTO work (tokens, at) SELECT tokens, at FROM backup`
		scans  = `INSERT INTO work (repository, tokens, at) SELECT generate_series(1, 4), 50, $day`
		page   = `DELETE FROM work; INSERT INTO work (tokens, at) SELECT 1, $time + i % 2 * interval '1 hour' FROM generate_series(1, 1000) i`
		total  = `DELETE FROM work; INSERT INTO work (at, tokens) VALUES ($day, `
	)
	rollup := []string{total + `100)`, total + `250)`, total + `250)`, total + `400)`}
	for name, c := range map[string]struct {
		table, answer   string
		work            []string
		billed, waiting int
	}{
		"a worker's steps":         {serial, "adds", []string{tasks, next, next}, 1220, 2440},
		"a restore under new ids":  {serial, "replaces", []string{tasks, next}, 1220, 1220},
		"a partition is refilled":  {parts, "replaces", []string{tasks, lose, refill}, 1220, 1220},
		"a partition is a queue":   {parts, "adds", []string{tasks, lose, tasks}, 1220, 1220},
		"campaigns in pages":       {serial, "adds", []string{page, page, page, page}, 1000, 3000},
		"a rollup without any key": {`at date`, "replaces", rollup, 400, 600},
		"a queue with a date in its key": {`repository int, at date, PRIMARY KEY (repository, at)`, "adds",
			[]string{scans, `DELETE FROM work`, scans, `DELETE FROM work`, scans}, 200, 400},
		"parcels that are saved anew": {serial, "replaces", []string{
			`INSERT INTO work (tokens, at) VALUES (300, $time), (300, $time)`,
			`DELETE FROM work; INSERT INTO work (tokens, at) VALUES (300, $time), (300, $time), (100, $time)`}, 700, 600},
	} {
		t.Run(name, func(t *testing.T) {
			p := newWeeklyPayer(t, c.table, "at: at")
			p.do(c.work...)
			p.renew()
			amount := strings.TrimPrefix(fmt.Sprintf("%d,%03d", c.waiting/1000, c.waiting%1000), "0,")
			p.run("status").wants(exitOK, "That is "+amount+" `tokens`", "`reinserted: adds`", "`reinserted: replaces`")

			p.deploy("at: at, reinserted: " + c.answer)
			if c.answer == "adds" {
				p.paid(c.billed, c.waiting)
			} else {
				p.paid(c.billed, 0)
			}
		})
	}
}

func TestRewriteIsInvoicedByTheAnswer(t *testing.T) {
	pgtest.Long(t)
	const (
		table   = `id serial PRIMARY KEY, at timestamptz`
		rewrite = `DO $$ BEGIN FOR i IN 1..400 LOOP UPDATE work SET tokens = %s WHERE id = i; COMMIT; END LOOP; END $$`
		insert  = `INSERT INTO work (tokens, at) SELECT %d, $time FROM generate_series(1, 400)`
	)
	t.Run("seconds become milliseconds", func(t *testing.T) {
		p := newWeeklyPayer(t, table, "at: at")
		p.do(fmt.Sprintf(insert, 10), fmt.Sprintf(rewrite, "tokens * 1000"))
		p.deploy("at: at, meters: {tokens: {value: tokens / 1000}}")
		p.renew()
		p.yes("usage", "settle", "--table", "work", "--why", "old", "--dismiss", "--reason", "a new unit").wants(exitOK)
		p.paid(4000, 0)
	})
	t.Run("estimates become measurements", func(t *testing.T) {
		p := newWeeklyPayer(t, table, "at: at")
		p.do(fmt.Sprintf(insert, 10), fmt.Sprintf(rewrite, "100"))
		p.renew()
		p.yes("usage", "settle", "--table", "work", "--why", "old", "--reason", "real usage").wants(exitOK)
		p.paid(4000, 36000)
	})
	t.Run("cents become dollars", func(t *testing.T) {
		p := newWeeklyPayer(t, table, "at: at")
		p.do(fmt.Sprintf(insert, 100), `UPDATE work SET tokens = tokens / 100`)
		p.deploy("at: at, meters: {tokens: {value: tokens * 100}}")
		p.renew()
		p.yes("usage", "settle", "--table", "work", "--why", "lowered", "--reason", "a new unit").wants(exitOK)
		p.paid(400, 39600)
	})
	t.Run("estimates were too high", func(t *testing.T) {
		p := newWeeklyPayer(t, table, "at: at")
		p.do(fmt.Sprintf(insert, 100), `UPDATE work SET tokens = 1`)
		p.renew()
		p.yes("usage", "settle", "--table", "work", "--why", "lowered", "--dismiss", "--reason", "real refunds").wants(exitOK)
		p.paid(400, 0)
	})
	t.Run("requests get their first quantity", func(t *testing.T) {
		p := newWeeklyPayer(t, table, "at: at")
		p.do(fmt.Sprintf(insert, 0), `UPDATE work SET tokens = 10 WHERE id <= 90`)
		p.renew()
		p.paid(900, 0)
	})
}

func TestCounterInANewColumnIsInvoicedByTheAnswer(t *testing.T) {
	pgtest.Long(t)
	const entry = "rows: counters, day: at, meters: {tokens: {value: %s}}"
	for name, gained := range map[string]int{"the application is first": 30, "the column is only copied": 0} {
		t.Run(name, func(t *testing.T) {
			p := newWeeklyPayer(t, `at date PRIMARY KEY, total int`, fmt.Sprintf(entry, "tokens"))
			p.do(`INSERT INTO work (at, tokens) VALUES ($day, 100)`, fmt.Sprint(`UPDATE work SET total = tokens + `, gained))
			p.deploy(fmt.Sprintf(entry, "total"))
			p.renew()
			if gained > 0 {
				p.yes("usage", "settle", "--table", "work", "--why", "missed", "--reason", "real usage").wants(exitOK)
			}
			p.paid(100, gained)
		})
	}
}
