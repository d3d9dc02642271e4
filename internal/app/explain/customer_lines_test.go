package explain

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// customerLines returns the lines of the customer's file, each written like "tokens ref 5", and checks that they add up.
func customerLines(t testing.TB, r *Report) string {
	t.Helper()
	var lines []string
	rest := map[string]decimal.Decimal{}
	for _, b := range r.Bills {
		if b.Invoice != nil {
			rest[b.Meter] = rest[b.Meter].Add(b.Invoice.Quantity)
		} else if b.Customer != "" {
			rest[b.Meter] = rest[b.Meter].Add(b.Sent)
		}
	}
	err := r.CustomerLines(t.Context(), func(l *CustomerLine) error {
		rest[l.Meter] = rest[l.Meter].Sub(l.Quantity)
		lines = append(lines, strings.Join(strings.Fields(fmt.Sprint(l.Meter, " ", l.Reference, " ", l.Quantity)), " "))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for meter, lacks := range rest {
		if !lacks.IsZero() {
			t.Errorf("the lines of %s lack %s: %q", meter, lacks, lines)
		}
	}
	return strings.Join(lines, "\n")
}

func TestCustomerGetsOnlyTheBilledItems(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.enqueue("carry", "in_0/tokens/1", 0, 30, `{}`, "")
	w.enqueue("usage", "first", day, 100, `{}`, "")
	w.enqueue("usage", "cached", day+time.Hour, 0, `{}`, "")
	w.enqueue("usage", "mistake", 2*day, 9, `{}`, "")
	w.enqueue("correction", "refund", 3*day, -4, `{}`, "")
	w.enqueue("usage", "home~2", 3*day+time.Hour, 2, `{}`, "")
	w.enqueue("usage", "typo~77", 3*day+2*time.Hour, 5, `{}`, "")
	w.exec(`INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
		SELECT 'ada', 'replace', id, 'pending', 'pending', 'a typo' FROM weir.outbox WHERE subject_ref = 'typo~77'`)
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, payload)
		SELECT 'own', 'adjustment', 'c', 'test', jsonb_build_object('meter', 'tokens', 'cancel', 'weir_' || encode(identity, 'hex'))
		  FROM weir.outbox WHERE subject_ref = 'mistake'`)
	w.sendInTime()
	w.enqueue("usage", "late", 4*day, 20, `{}`, "")
	w.send()
	w.enqueue("usage", "unsent", 5*day, 7, `{}`, "")
	w.invoice(lineOf("tokens", 133))
	const want = `tokens Usage carried over from an earlier period 30
tokens first 100
tokens cached 0
tokens refund -4
tokens home~2 2
tokens typo 5`
	same(t, customerLines(t, w.read(Query{Name: "in_1"})), want)

	w.invoice(lineOf("tokens", 1133))
	says(t, customerLines(t, w.read(Query{Name: "in_1"})), "tokens Other adjustment")
}

func TestCustomerGetsAllRowsAndWhatIsDeducted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.use("acme", "tokens", day, 50, "a")
	w.use("acme", "tokens", day, 10, "a")
	w.use("acme", "seats", 2*day, 3, "a")
	w.use("acme", "stored", 2*day, 9, "a")
	w.use("acme", "stored", 3*day, 4, "a")
	w.use("other", "tokens", 2*day, 1000, "a")
	w.use("beta", "calls", 2*day, 8, "a")
	record := func(id string, value int, after time.Duration) {
		w.exec(`SELECT weir.record_usage('acme', 'tokens', $1, $2, $3)`, value, id, begins.Add(after))
	}
	record("billed", 5, 3*day)
	record("undo", -2, 3*day+time.Minute)
	w.sendInTime()
	record("late", 20, 4*day)
	w.send()
	record("given up", 300, 5*day)
	w.count()
	var id int64
	w.must(w.db.Pool().QueryRow(t.Context(), `SELECT max(id) FROM weir.outbox WHERE payload ->> 'value' = '300'`).Scan(&id))
	w.force(fmt.Sprintf(`UPDATE weir.deliveries SET state = 'rejected', last_error = 'refused', open = false, attention = true,
		attempts = 1, lease_token = 1, first_attempt_at = now() WHERE id = %d`, id))
	store := machine.NewStore(w.pool, machine.DefaultPolicy())
	w.must(store.Abandon(t.Context(), id, machine.Rejected, machine.Operator{Actor: "ada", Reason: "a test"}))
	w.force(`DELETE FROM weir.usage WHERE at = '` + begins.Add(day).Format(time.RFC3339) + `'`)
	w.invoice(lineOf("tokens", 63), lineOf("calls", 1), lineOf("seats", 3), lineOf("stored", 4))
	same(t, customerLines(t, w.read(Query{Name: "in_1"})), `calls 1
tokens billed 5
tokens undo -2
tokens late 20
tokens given up 300
seats The highest value of the period 3
stored The latest level of the period 4
tokens Total of 2 events of this day, whose details are no longer kept 60
tokens Usage that is not billed on this invoice -320`)
}

func TestCustomerGetsAnOpenPeriod(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.use("acme", "tokens", day, 50, "a")
	w.sendInTime()
	w.use("acme", "tokens", 2*day, 7, "a")
	w.count()
	q := Query{Name: "cus_1", At: begins}
	same(t, customerLines(t, w.read(q)), "tokens 50\ntokens 7\ntokens Usage that is not billed so far -7")

	w.use("acme", "tokens", 3*day, 600, "a")
	w.use("acme", "tokens", 4*day, 9000, "a")
	w.count()
	w.force(`DELETE FROM weir.deliveries WHERE id > 2; DELETE FROM weir.outbox WHERE id > 2;
		UPDATE weir.windows SET emitted = 0, revision = 0, next_at = NULL, written_off = total WHERE total = 600;
		UPDATE weir.windows SET emitted = 0, revision = 0, next_at = NULL, free = total WHERE total = 9000`)
	says(t, customerLines(t, w.read(q)), "tokens Free of charge -9000\ntokens Usage that is not billed so far -7\ntokens Waived -600")

	// The file has no column that could tell two lanes apart.
	w.exec(`INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, payload)
		SELECT tenant_key, 'r', 'second', mode, payload FROM weir.outbox LIMIT 1`)
	err := w.read(q).CustomerLines(t.Context(), func(*CustomerLine) error { return errors.New("a line") })
	if !errors.Is(err, ErrQuery) {
		t.Errorf("got %v, want ErrQuery", err)
	}
	q.Lane = "stripe"
	says(t, customerLines(t, w.read(q)), "tokens 50")
}

func TestCustomerGetsNoUsageThatNobodyPaysFor(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(`UPDATE weir.customers SET customer = NULL WHERE tenant_key = 'acme'`)
	w.exec(`UPDATE weir.payers SET since = $1 WHERE customer IS NULL`, begins.Add(2*day))
	w.use("acme", "tokens", day, 4, "a")
	w.use("acme", "tokens", 3*day, 9, "a")
	w.send()
	same(t, customerLines(t, w.read(Query{Name: "acme", At: begins})), "tokens 4")
}

func TestCustomersLinesAddUpForAnyHistory(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	w := newWorld(t)
	change := w.history(1)
	for _, at := range []time.Time{begins, change} {
		says(t, customerLines(t, w.read(Query{Name: "cus_1", At: at})), "tokens")
	}
}
