package explain

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// outlined writes each bill of an outline like "tokens 10 7 6": what is counted, confirmed and invoiced.
func outlined(t testing.TB, c Config, q Query) string {
	t.Helper()
	o, err := ReadOutline(t.Context(), c, q)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, b := range o.Bills {
		lines = append(lines, fmt.Sprint(o.Title(b), " ", b.Counted, " ", b.Confirmed, " ", b.Invoiced))
	}
	return strings.ReplaceAll(strings.Join(lines, "\n"), "<nil>", "-")
}

func TestOutlineNeedsNoItem(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.use("acme", "tokens", day, 50, "a")
	w.use("acme", "stored", day, 9, "a")
	w.use("acme", "stored", 2*day, 4, "a")
	w.enqueue("usage", "confirmed", day, 100, `{}`, "")
	w.enqueue("usage", "not yet", 2*day, 7, `{}`, "")
	w.sendInTime()
	w.invoice(lineOf("tokens", 157))
	w.force(`DELETE FROM weir.buckets`)
	w.exec(`
INSERT INTO weir.buckets (exporter, mode, meter, customer, hour, events, value, last_at, last_value)
SELECT 'stripe', 'test', meter, customer, at, 1, value, at, value
  FROM (VALUES ('tokens', 'cus_1', 1, 150), ('tokens', 'cus_2', 1, 8), ('tokens', 'cus_1', 30, 8), ('words', 'cus_1', 3, 20),
               ('stored', 'cus_1', 1, 9), ('stored', 'cus_1', 2, 4)) b (meter, customer, days, value),
       CAST($1::timestamptz + days * interval '24 hours' AS timestamptz) at`, begins)

	// Only the statement that reads the items needs this table.
	tx, err := w.db.Pool().Begin(t.Context())
	w.must(err)
	defer tx.Rollback(t.Context())
	_, err = tx.Exec(t.Context(), `LOCK weir.operations`)
	w.must(err)
	impatient := configOf(Database{Pool: pgtest.Open(t, w.db.URL(), map[string]string{"lock_timeout": "50"})})
	_, err = Read(t.Context(), impatient, Query{Name: "in_1"})
	says(t, err, "55P03")

	same(t, outlined(t, impatient, Query{Name: "in_1"}), "tokens 50 150 157")
	same(t, outlined(t, impatient, Query{Name: "acme", At: begins}), "stored 4 4 -\ntokens 50 150 157\nwords - 20 -")
}

func TestOutlineCostsTheSameForAnyNumberOfItems(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	work := func() relaytest.Work {
		customers := []string{"cus_1"}
		return relaytest.Measure(t, w.db.URL(), func(conn *pgx.Conn) {
			for sql, args := range map[string][]any{
				metersSQL + nameSQL:         {customers},
				tenantsSQL:                  {customers, begins},
				metersSQL + surroundingsSQL: {customers, customers, begins},
			} {
				_, err := conn.Exec(t.Context(), sql, args...)
				w.must(err)
			}
			r := &reader{Report: &Report{Customers: customers}}
			w.must(r.readTotals(t.Context(), conn, &source{tenants: customers}, []time.Time{begins, ends}))
		})
	}
	w.burst(1, begins, 60, 50, `'{}'`)
	few := work()
	w.burst(2, begins, 60, 500, `'{}'`)
	if many := work(); many.Rows > few.Rows+50 {
		t.Errorf("%d rows for 50 items, and %d for 550; the most in %s", few.Rows, many.Rows, many.Heaviest)
	}
}

// One of several databases is dropped if it doesn't answer, but not because its items take long.
func TestItemsMayTakeLongerThanOtherSteps(t *testing.T) {
	pgtest.Long(t)
	one := newWorld(t)
	two := newWorld(t)
	two.enqueue("usage", "first", day, 100, `{}`, "")
	waiting := pgtest.Open(t, two.db.URL(), nil) // a relay's connections wait only briefly for a lock
	c := configOf(Database{Label: "one", Pool: one.pool}, Database{Label: "two", Pool: waiting})
	c.Patience = 2 * time.Second
	tx, err := two.db.Pool().Begin(t.Context())
	two.must(err)
	_, err = tx.Exec(t.Context(), `LOCK weir.operations`)
	two.must(err)
	defer time.AfterFunc(c.Patience+time.Second, func() { _ = tx.Rollback(t.Context()) }).Stop()
	r := read(t, c, Query{Name: "cus_1", At: begins})
	same(t, r.Unread, "[]")
	bills(t, r, "tokens 100 unsent-100 = 0")
}
