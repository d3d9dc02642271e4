package explain

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func (w *world) events(q Query) []string {
	w.t.Helper()
	return events(w.t, w.read(q))
}

// events returns the lines of an export, each written like "tokens event ref 5 5 0 Refused", and checks its invariants.
func events(t testing.TB, r *Report) (lines []string) {
	t.Helper()
	used := map[*Bill]decimal.Decimal{}
	billed := map[*Bill]decimal.Decimal{}
	ended := 0
	var latest time.Time
	err := r.Events(t.Context(), func(e *Event) error {
		used[e.Bill] = used[e.Bill].Add(e.Used.Decimal)
		billed[e.Bill] = billed[e.Bill].Add(e.Billed.Decimal)
		switch {
		case e.Type == EventsEnd:
			ended++
			return nil
		case e.Tenant != "" && e.At.Before(latest):
			t.Errorf("%v follows %v", e.At, latest)
		}
		latest = e.At
		words := []string{e.Bill.Meter, string(e.Type), e.Reference}
		if e.Type == WindowEvent {
			words[2] = ""
		}
		for _, n := range []decimal.NullDecimal{e.Value, e.Used, e.Billed} {
			if n.Valid {
				words = append(words, n.Decimal.String())
			} else {
				words = append(words, "-")
			}
		}
		lines = append(lines, strings.Join(strings.Fields(strings.Join(append(words, e.Status), " ")), " "))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	same(t, ended, fmt.Sprint(len(r.Bills)))
	for _, b := range r.Bills {
		want := b.Sent
		if b.Invoice != nil {
			want = b.Invoice.Quantity
		}
		same(t, fmt.Sprint(b.Meter, " ", used[b], " ", billed[b]), fmt.Sprint(b.Meter, " ", b.Total, " ", want))
	}
	return lines
}

func TestEventsAddUpToTheInvoice(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.enqueue("correction", "refund", 3*day, -4, `{}`, "")
	w.enqueue("usage", "first", day, 100, `{}`, "")
	w.enqueue("usage", "mistake", 2*day, 9, `{}`, "")
	w.enqueue("carry", "october", 0, 30, `{}`, "")
	w.enqueue("usage", "next period", 30*day, 1, `{}`, "")
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, payload)
		SELECT 'own', 'adjustment', 'c', 'test', jsonb_build_object('meter', 'tokens', 'cancel', 'weir_' || encode(identity, 'hex'))
		  FROM weir.outbox WHERE subject_ref = 'mistake'`)
	w.sendInTime()
	w.enqueue("usage", "late", 4*day, 20, `{}`, "")
	w.send()
	w.enqueue("usage", "unsent", 5*day, 7, `{}`, "")
	w.invoice(lineOf("tokens", 126))
	want := []string{
		"tokens carry october 30 - 30 Accepted (carried over)",
		"tokens event first 100 100 100 Accepted",
		"tokens event mistake 9 9 0 Cancelled",
		"tokens event refund -4 -4 -4 Accepted",
		"tokens event late 20 20 0 Accepted, too late for the invoice",
		"tokens event unsent 7 7 0 Not sent yet",
	}
	same(t, strings.Join(w.events(Query{Name: "in_1"}), "\n"), strings.Join(want, "\n"))

	w.invoice(lineOf("tokens", 1126))
	says(t, w.events(Query{Name: "in_1"})[len(want):], "tokens difference - - ")
}

func TestEventsOfRawUsage(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.use("acme", "tokens", day, 50, "a")
	w.use("acme", "seats", day, 3, "a")
	w.use("other", "tokens", 2*day, 1000, "a")
	w.exec(`SELECT weir.record_usage('acme', 'tokens', value, id, $1::timestamptz + minutes * interval '1 minute')
		FROM (VALUES ('one', 5, 1), ('twin', 5, 1), ('undo', -5, 1)) e (id, value, minutes)`, begins.Add(2*day))
	w.use("beta", "tokens", 3*day, 8, "a")
	w.use("beta", "calls", 3*day+time.Minute, 8, "a")
	w.sendInTime()
	w.force(`DELETE FROM weir.usage WHERE at = '` + begins.Add(day).Format(time.RFC3339) + `'`)
	w.invoice(lineOf("tokens", 63), lineOf("calls", 1), lineOf("seats", 3))
	same(t, strings.Join(slices.Sorted(slices.Values(w.events(Query{Name: "in_1"}))), "\n"), `calls row 8 1 -
calls sum 1 - 1 Accepted
seats removed - - - weir has counted 1 row, and no longer keeps 1 row.
seats result - 3 - The highest value of the period.
seats sum 3 - 3 Accepted
tokens removed - 50 - weir has counted 1 row on this day, and no longer keeps 1 row. This line is the sum of the removed rows.
tokens row 8 8 -
tokens row one 5 5 -
tokens row twin 5 5 -
tokens row undo -5 -5 -
tokens sum 5 - 5 Accepted
tokens sum 50 - 50 Accepted
tokens sum 8 - 8 Accepted`)
}

// Events without a time of their own all have the same hash.
func TestEventsWithoutATimeKeepTheirIDs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, id := range []any{"c", nil, "a", "b"} {
		w.exec(`SELECT weir.record_usage('acme', 'tokens', 1, $1)`, id)
	}
	w.count()
	rows := slices.DeleteFunc(w.events(Query{Name: "acme"}), func(line string) bool { return !strings.HasPrefix(line, "tokens row") })
	same(t, strings.Join(rows, ", "), "tokens row c 1 1 -, tokens row 1 1 -, tokens row a 1 1 -, tokens row b 1 1 -")
}

func TestEventsOfSeveralDatabasesAreMerged(t *testing.T) {
	t.Parallel()
	one := newWorld(t)
	two := newWorld(t)
	one.burst(1, begins, 600, entriesAtOnce+1, `'{}'`)
	two.burst(2, begins, 600, 50, `'{}'`)
	c := configOf(Database{Label: "one", Pool: one.pool}, Database{Label: "two", Pool: two.pool})
	r := read(t, c, Query{Name: "cus_1", At: begins})
	same(t, len(events(t, r)), fmt.Sprint(entriesAtOnce+51))

	two.pool.Close()
	err := read(t, c, Query{Name: "cus_1", At: begins}).Events(t.Context(), func(*Event) error { return errors.New("an event") })
	says(t, err, "would be incomplete")
}

func TestEventsThatBreakOffHaveNoEnd(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.burst(1, begins, 600, entriesAtOnce+1, `'{}'`)
	seen := 0
	err := w.read(Query{Name: "cus_1", At: begins}).Events(t.Context(), func(e *Event) error {
		if seen++; seen == 1 {
			w.exec(`SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
				WHERE datname = current_database() AND query LIKE 'FETCH%'`)
		}
		same(t, e.Type, "event")
		return nil
	})
	says(t, err, "read events")
}

// The console's sessions have a short statement_timeout.
func TestEventsOutlastTheStatementTimeout(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.enqueue("usage", "first", day, 100, `{}`, "")
	r := w.read(Query{Name: "cus_1"})
	hurried := pgtest.Open(t, w.db.URL(), map[string]string{"statement_timeout": "5000"})
	r.reader.sources.all[0].Pool = hurried
	tx, err := hurried.Begin(t.Context())
	w.must(err)
	defer tx.Rollback(t.Context())
	_, err = r.reader.declare(t.Context(), tx, r.reader.sources.all[0])
	w.must(err)
	var limit string
	w.must(tx.QueryRow(t.Context(), `SHOW statement_timeout`).Scan(&limit))
	same(t, limit, "0")
}

func TestHourInWhichThePeriodBegins(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.enqueue("usage", "first", 40*time.Minute, 100, `{}`, "")
	w.sendInTime()
	line := lineOf("tokens", 100)
	line.Start = begins.Add(25 * time.Minute)
	w.invoice(line)
	for _, name := range []string{"in_1", "cus_1"} {
		r := w.read(Query{Name: name, Hour: begins})
		bills(t, r, "tokens 100 = 100 = 100")
		if len(r.Bills) == 1 {
			same(t, len(r.Bills[0].Detail.Items), "1")
		}
	}
}

func TestHourWithSeveralPeriods(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hour := begins.Add(day)
	first, second := hour.Add(20*time.Minute), hour.Add(40*time.Minute)
	w.exec(`INSERT INTO weir.edges (tenant_key, at) SELECT t, at FROM unnest('{acme,beta}'::text[]) t, unnest($1::timestamptz[]) at`,
		[]time.Time{first, second})
	w.use("acme", "tokens", day+10*time.Minute, 1, "")
	w.use("acme", "tokens", day+30*time.Minute, 20, "")
	w.use("acme", "tokens", day+50*time.Minute, 300, "")
	w.sendInTime()
	hourly := func(q Query) (totals []string) {
		q.Hour = hour
		for _, b := range w.read(q).Bills {
			totals = append(totals, fmt.Sprint(b.Detail.Total, " in ", len(b.Detail.Items)))
		}
		return totals
	}
	same(t, hourly(Query{Name: "cus_1"}), "[1 in 1 20 in 1 300 in 1]")
	same(t, hourly(Query{Name: "cus_1", At: first}), "[20 in 1]")

	line := lineOf("tokens", 20)
	line.Start = first
	line.End = second
	w.invoice(line)
	same(t, hourly(Query{Name: "cus_1"}), "[1 in 1 20 in 1 300 in 1]")
	same(t, hourly(Query{Name: "in_1"}), "[20 in 1]")
}

// The usage of a row that repeats a packed item is that item's, before the row is abandoned and afterwards.
func TestRepeatIsNoUsage(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.enqueue("usage", "original", day, 100, `{}`, "")
	w.enqueue("usage", "repeat", 5*day, 100, `{}`, "repeated")
	w.sendInTime()
	for _, state := range []string{"waiting", "abandoned"} {
		if state == "abandoned" {
			store := machine.NewStore(w.pool, machine.DefaultPolicy())
			w.must(store.Abandon(t.Context(), 2, machine.Quarantined, machine.Operator{Actor: "ada", Reason: "a repeat"}))
		}
		w.invoice(lineOf("tokens", 100))
		r := w.read(Query{Name: "in_1"})
		bills(t, r, "tokens 100 = 100 = 100")
		same(t, r.Invoices[0].Status, "equal")
	}
}
