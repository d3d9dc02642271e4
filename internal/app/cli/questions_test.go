package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// In these stories a question holds only its subject. Each has a slip and an innocent twin. The day's subscriptions renew
// after 24 hours, and it is the 30th now, so an answer comes after the renewal.

const storedMetersSQL = `SELECT coalesce(string_agg(m::text, ' ' ORDER BY meter, valid_from), '') FROM weir.meters m`

// problemsOf returns the problems with a code that weir status lists.
func (s *subscribed) problemsOf(code string) (found []problem.Case) {
	s.t.Helper()
	var status struct{ Needs []problem.Case }
	s.run("status", "--json").json(&status)
	for _, p := range status.Needs {
		if p.Code == code {
			found = append(found, p)
		}
	}
	return found
}

// keepsItsMeters checks that a relay runs, stores no settings, and that somebody is asked.
func (s *subscribed) keepsItsMeters(says ...string) {
	s.t.Helper()
	var before string
	must(s.db.Pool().QueryRow(s.t.Context(), storedMetersSQL).Scan(&before))
	s.run("run", "--once", "--flush").wants(exitOK, "meters.question")
	s.has(before, storedMetersSQL)
	s.run("doctor", "--offline").wants(exitFindings, says...)
}

// A release has added expire_after, and the next one lacks it. The volume's only reading is 100 at the first full hour.
func TestRolledBackMeterStopsNoOther(t *testing.T) {
	pgtest.Long(t)
	const meters = "usage: {meters: {words: {}, storage: {aggregate: time_weighted, event: tokens%s}}}"
	for name, c := range map[string]struct {
		next string
		asks int
	}{
		"a rollback loses the line": {"", 1},
		"the line stays":            {", expire_after: 3h", 0},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure(fmt.Sprintf(meters, ", expire_after: 3h"))
			d.subscribeBoth()
			d.sendAt(time.Minute)

			d.configure(fmt.Sprintf(meters, c.next))
			d.run("migrate", "up").wants(exitOK)
			d.use(d.fullHour(1), "c", "storage", 100)
			d.use(time.Hour, "c", "words", 7)
			d.sendAt(8 * time.Hour)
			d.compareNow()
			if asked := d.problemsOf("meters.question"); len(asked) != c.asks {
				t.Errorf("want %d questions, got %+v", c.asks, asked)
			}

			d.configure(fmt.Sprintf(meters, ", expire_after: 3h"))
			d.compareNow()
			if asked := d.problemsOf("meters.question"); asked != nil {
				t.Errorf("after the answer: %+v", asked)
			}
			d.invoiced("c[{300} {7}] c[{0} {0}]")
		})
	}
}

// recordBoth commits an outbox row for a customer, and raw usage unless that is 0.
func (d *invoicedDay) recordBoth(customer string, row, raw int) {
	d.db.Exec(d.t, `
		WITH item AS (
		    INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		    VALUES ($1, gen_random_uuid(), 'test', jsonb_build_object('customer', $1::text, 'meter', 'tokens', 'value', $2::int, 'timestamp', $4::timestamptz))
		)
		INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT $1, 'tokens', $3::int, $4 WHERE $3 > 0`,
		"cus_"+customer, row, raw, d.zero.Add(time.Hour))
}

// Images are outbox rows, and their upscales raw usage. One upscale costs as much as its image.
func TestOneEqualPairAsksNothing(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct {
		upscale int // of the other images
		want    string
	}{
		"all are upscaled": {3, "c[{687}] c[{0}]"},
		"only that one":    {0, "c[{540}] c[{0}]"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {" + readmeMeters + "}")
			d.subscribe(0, "c", "classic", "tokens")
			for image := range 50 {
				if image == 25 {
					d.recordBoth("c", 25, 25)
				} else {
					d.recordBoth("c", 10, c.upscale)
				}
			}
			d.sendAt(2 * time.Hour)
			d.has("0", `SELECT count(*)::text FROM weir.two_ways`)
			d.compareNow()
			d.invoiced(c.want)
		})
	}
}

// One customer's events have partners. Another has only raw usage.
func TestTwoWaysHoldOnlyTheirTenant(t *testing.T) {
	pgtest.Long(t)
	for answer, second := range map[string]string{"same": "0", "different": "1045"} {
		t.Run(answer, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {meters: {tokens: {every: 30s, carry_forward: true}}}")
			for _, customer := range []string{"both", "raw"} {
				d.subscribe(0, customer, "classic", "tokens")
			}
			for value := 100; value < 110; value++ {
				d.recordBoth("both", value, value)
			}
			d.use(time.Hour, "raw", "tokens", 70)
			d.sendAt(2 * time.Hour)
			d.has("cus_both 1045, cus_raw 70", sentSQL)

			d.compareNow()
			d.answerTwoWays(answer)
			d.sendAt(time.Since(d.zero))
			d.compareNow()
			d.compareNow()
			d.invoiced("both[{1045}] raw[{70}] both[{" + second + "}] raw[{0}]")
		})
	}
}

// More tenants than a pass samples begin to record both ways, each after some outbox rows, with two events.
func TestTwoWaysOfManyTenantsAreHeldAtOnce(t *testing.T) {
	pgtest.Long(t)
	s := newMonthlyPayer(t, twoWaysTable, twoWaysMeter)
	const rows = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		SELECT 't', gen_random_uuid(), 'test', jsonb_build_object('customer', 'cus_' || c, 'meter', 'tokens', 'value', '5', 'timestamp', now())
		  FROM generate_series(1, 160) c, generate_series(1, %d);`
	s.db.Exec(t, fmt.Sprintf(rows, 4))
	s.db.Exec(t, fmt.Sprintf(rows, 2)+
		`INSERT INTO weir.usage (tenant_key, meter, value) SELECT 'cus_' || c, 'tokens', 5 FROM generate_series(1, 160) c, generate_series(1, 2)`)
	s.run("pause", "--lane", "stripe", "--reason", "only counting matters")
	s.run("run", "--once", "--flush")
	s.has("160 0", `SELECT concat_ws(' ', cardinality(tenants), (SELECT count(*) FROM weir.outbox WHERE subject_kind = 'window')) FROM weir.two_ways`)
}

// Ten seats become five.
func TestDowngradeAtTheRenewalIsANote(t *testing.T) {
	pgtest.Long(t)
	for _, aggregate := range []string{"max, repeat: true", "last, repeat: true"} {
		t.Run(aggregate, func(t *testing.T) {
			s := newSeated(t, aggregate)
			s.record(10, time.Now().Add(-time.Hour))
			var renewal time.Time
			must(s.db.Pool().QueryRow(t.Context(), `SELECT ends FROM weir.period('cus_s', 'seats', now())`).Scan(&renewal))
			if !renewal.Equal(s.zero.AddDate(0, 1, 0)) && s.zero.Day() <= 28 {
				t.Fatalf("weir expects the renewal at %v", renewal)
			}
			s.record(5, renewal)
			s.run("doctor").wants(exitOK, "dated at the tenant's next renewal")
			if status := s.run("usage", "status").stdout; strings.Contains(status, "held") {
				t.Errorf("weir usage status says\n%s", status)
			}
			s.invoicedAtTheMonthsEnd("a[{0}] s[{10}]")
		})
	}
}

// The first of three requests has no account, or costs nothing.
func TestRowOfATableHoldsNoOther(t *testing.T) {
	pgtest.Long(t)
	const tables = `CREATE TABLE accounts (id int PRIMARY KEY, customer text); INSERT INTO accounts VALUES (1, 'cus_c');
		CREATE TABLE requests (id serial PRIMARY KEY, account int, tokens int, at timestamptz, weir_requests xid8 NOT NULL DEFAULT pg_current_xact_id());
		CREATE INDEX ON requests (weir_requests);`
	const view = `CREATE OR REPLACE VIEW weir.subscription_requests AS
		SELECT r.id AS key, weir_requests AS xact, customer AS tenant_key, 'request:' || r.id AS subject_ref, 'test' AS mode,
		       CASE WHEN tokens > 0 THEN jsonb_build_object('customer', customer, 'meter', 'tokens', 'value', tokens, 'timestamp', at) END AS payload
		  FROM requests r %s;`
	const again = `SELECT weir.bill_escaped('subscription_requests', 'dropped')`
	const marked = "subscriptions: {requests: {}}"
	const emptied = `subscriptions: {requests: {table: public.requests, order_by: id, order_key: account, after_move: delete, items: {stripe: {mode: test,
  where: "%s", payload: "jsonb_build_object('customer', 'cus_c', 'meter', 'tokens', 'value', abs(tokens), 'timestamp', at)"}}}}`
	joined := fmt.Sprintf(view, "JOIN accounts a ON a.id = account") + `SELECT weir.subscribe('requests')`
	for name, c := range map[string]struct {
		setup, settings, first, says string
		answer, thenSettings, second string
	}{
		"an account comes late": {
			setup: joined, settings: marked, first: "2, 1000", says: "such as id 1",
			answer: `INSERT INTO accounts VALUES (2, 'cus_c');` + again, thenSettings: marked, second: "1000",
		},
		"a request is anonymous": {
			setup: joined, settings: marked, first: "NULL, 1000", says: "such as id 1",
			answer:       fmt.Sprintf(view, "LEFT JOIN accounts a ON a.id = account WHERE a.id IS NOT NULL") + again,
			thenSettings: marked, second: "0",
		},
		"the view skips a cached answer": {setup: joined, settings: marked, first: "1, 0", thenSettings: marked, second: "0"},
		"the outbox has a cached answer": {
			settings: fmt.Sprintf(emptied, "tokens > 0"), first: "1, 0", says: "meets no item's where",
			thenSettings: strings.Replace(fmt.Sprintf(emptied, "tokens > 0"), "order_by", "unmatched: skip, order_by", 1), second: "0",
		},
		"the outbox's condition is too narrow": {
			settings: fmt.Sprintf(emptied, "tokens > 0"), first: "1, -1000", says: "meets no item's where",
			thenSettings: fmt.Sprintf(emptied, "tokens <> 0"), second: "1000",
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			deploy := func(settings string) {
				d.configure("usage: {meters: {tokens: {carry_forward: true}}}\n" + settings)
				if settings != marked {
					confirmMigration(d.cli)
				}
			}
			d.db.Exec(t, tables+c.setup)
			deploy(c.settings)
			d.subscribe(0, "c", "classic", "tokens")
			d.db.Exec(t, `INSERT INTO requests (account, tokens, at) VALUES (`+c.first+`, $1), (1, 20, $1), (1, 30, $1)`, d.zero.Add(time.Hour))
			d.sandbox.SetTime(d.zero.Add(2 * time.Hour))
			d.run("run", "--once")
			d.has("cus_c 50", sentSQL)
			d.db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
			d.db.Exec(t, `UPDATE weir.deliveries SET first_attempt_at = $1, accepted_at = $1`, d.zero.Add(2*time.Hour))
			d.db.Exec(t, `ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
			if c.says != "" {
				d.run("subscriptions").wants(exitFindings, c.says)
			}

			d.db.Exec(t, c.answer)
			deploy(c.thenSettings)
			d.compareNow()
			d.compareNow()
			d.compareNow()
			d.run("subscriptions").wants(exitOK)
			d.invoiced("c[{50}] c[{" + c.second + "}]")
		})
	}
}
