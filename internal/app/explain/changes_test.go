package explain

import (
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/machine"
)

// The new customer's level includes the series that last reported for the former one.
func TestALevelOutlastsItsCustomer(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "stored", -day, 5, "a")
	w.use("acme", "stored", day, 7, "b")
	w.send()
	w.exec(`UPDATE weir.customers SET customer = 'cus_2' WHERE tenant_key = 'acme'`)
	w.exec(`UPDATE weir.payers SET since = $1 WHERE customer = 'cus_2'`, begins.Add(36*time.Hour))
	w.use("acme", "stored", 2*day, 1, "c")
	w.send()
	bills(t, w.read(Query{Name: "cus_1", At: begins}), "stored 12 = 12")
	bills(t, w.read(Query{Name: "cus_2", At: begins}), "stored 13 = 13")
}

// A draft took no more usage, and the correction of that usage came after it was finalized.
func TestMissedUsageAndItsLateCorrectionCancelOut(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 4, "a")
	w.use("acme", "tokens", 2*day, 3, "a")
	w.sendInTime()
	w.use("acme", "tokens", 2*day, -3, "a")
	w.send()
	w.invoice(lineOf("tokens", 4))
	bills(t, w.read(Query{Name: "in_1"}), "tokens 4 = 4 = 4")
}

// A maximum starts again at each edge, also at one that the line doesn't show.
func TestALineWithTwoPeriodsHasTwoMaxima(t *testing.T) {
	w := newWorld(t)
	w.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('acme', $1)`, begins.Add(2*day))
	w.use("acme", "seats", day, 5, "a")
	w.use("acme", "seats", 3*day, 3, "a")
	w.sendInTime()
	w.invoice(lineOf("seats", 8))
	bills(t, w.read(Query{Name: "in_1"}), "seats 8 = 8 = 8")
}

// A window that began before an edge was known has only usage from after it.
func TestTheOldJobsUsageGoesByItsTime(t *testing.T) {
	w := newWorld(t)
	edge := 2*day + 30*time.Minute
	w.exec(`INSERT INTO weir.cutovers (meter, tenant_key, at) VALUES ('tokens', '', '-infinity')`)
	w.use("acme", "tokens", day, 4, "a")
	w.use("acme", "tokens", edge+10*time.Minute, 3, "a")
	w.count()
	w.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('acme', $1)`, begins.Add(edge))
	before, after := lineOf("tokens", 4), lineOf("tokens", 3)
	before.End, after.Start = begins.Add(edge), begins.Add(edge)
	w.invoice(before, after)
	r := w.read(Query{Name: "in_1"})
	bills(t, r, "tokens 4 before_weir-4 = 0 old_reporter+4 = 4", "tokens 3 before_weir-3 = 0 old_reporter+3 = 3")
	for _, b := range r.Bills {
		same(t, b.Invoice.Status, "equal")
	}
}

// The provider has taken items, and its answer was lost. It may not say when it fixed the line.
func TestWhatHasArrivedIsNamed(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "stored", day, 5, "a")
	w.sendInTime()
	w.use("acme", "stored", 2*day, 8, "a")
	w.use("acme", "tokens", 2*day, 2, "a")
	w.count()
	var ids []int64
	w.must(w.db.Pool().QueryRow(t.Context(), `SELECT ARRAY(SELECT id FROM weir.deliveries WHERE open)`).Scan(&ids))
	_, err := machine.NewStore(w.pool, machine.DefaultPolicy()).Claim(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "relay"}, ids)
	w.must(err)
	tokens := lineOf("tokens", 2)
	tokens.Estimated = true
	w.invoice(lineOf("stored", 8), tokens)
	bills(t, w.read(Query{Name: "in_1"}), "stored 8 unsent-3 = 5 arrived+3 = 8", "tokens 2 unsent-2 = 0 arrived+2 = 2")
}

// A window has sent an item on each side of a bound that weir didn't know.
func TestAWindowWithItemsInTwoPeriods(t *testing.T) {
	w := newWorld(t)
	bound := 2*day + 30*time.Minute
	w.use("acme", "tokens", bound-10*time.Minute, 33, "a")
	w.sendInTime()
	w.use("acme", "tokens", bound+10*time.Minute, 10, "a")
	w.sendInTime()
	before := lineOf("tokens", 33)
	before.End = begins.Add(bound)
	after := lineOf("tokens", 10)
	after.Start = before.End
	w.invoice(before, after)
	bills(t, w.read(Query{Name: "in_1"}), "tokens 33 = 33 = 33", "tokens 10 = 10 = 10")
}

// Each line is explained although its edge came after the usage was sent.
func TestLateEdgesAreExplained(t *testing.T) {
	for kind, levels := range map[string][3]string{
		"period": {"seats 10 = 10", "seats 10 = 10", "stored 13 = 13"},
		"price":  {"seats 4 = 4", "seats 10 earlier_price-4 = 6", "stored 13 earlier_price-10 = 3"},
	} {
		w := newWorld(t)
		edge := 2*day + 30*time.Minute
		w.use("acme", "seats", day, 4, "a")
		w.send()
		for _, meter := range []string{"seats", "stored", "tokens"} {
			w.use("acme", meter, edge-10*time.Minute, 10, "a")
			w.use("acme", meter, edge+10*time.Minute, 10, "a")
		}
		w.use("beta", "stored", edge+time.Hour, 3, "a")
		w.send()
		w.exec(`INSERT INTO weir.edges (tenant_key, at, kind) SELECT tenant_key, $1, $2 FROM weir.customers`,
			begins.Add(edge), kind)
		w.must(divide.Recount(t.Context(), w.pool))
		w.sendInTime()
		var lines []feeds.Line
		want := []string{levels[0], levels[1], "stored 10 = 10", levels[2], "tokens 10 = 10", "tokens 10 = 10"}
		for i, ledger := range want {
			words := strings.Fields(ledger)
			line := lineOf(words[0], decimal.RequireFromString(words[len(words)-1]).IntPart())
			if i%2 == 0 {
				line.End = begins.Add(edge)
			} else {
				line.Start = begins.Add(edge)
			}
			lines = append(lines, line)
			want[i] += " = " + line.Quantity.String()
		}
		w.invoice(lines...)
		r := w.read(Query{Name: "in_1"})
		bills(t, r, want...)
		for _, b := range r.Bills {
			same(t, b.Invoice.Status, "equal")
		}
	}
}

// A correction was first sent in time and accepted too late, beside usage that was sent too late.
func TestLateItemsOfBothSigns(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 20, "a")
	w.sendInTime()
	w.use("acme", "tokens", day, -3, "a")
	w.use("acme", "tokens", 2*day, 10, "a")
	w.send()
	w.force(`UPDATE weir.deliveries SET first_attempt_at = (SELECT min(first_attempt_at) FROM weir.deliveries)
		WHERE id = (SELECT id FROM weir.outbox WHERE payload ->> 'value' = '-3')`)
	w.invoice(lineOf("tokens", 20))
	w.exec(`UPDATE weir.invoice_lines SET policy_until = now() + interval '1 hour'`)
	r := w.read(Query{Name: "in_1"})
	bills(t, r, "tokens 27 = 27 late-7 = 20")
	says(t, r.Bills[0].Invoice.Outcome(), "7 is about to be carried over or written off")
}

func TestUsageOnTwoLinesIsOwedOnce(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 1000, "a")
	w.sendInTime()
	second := lineOf("tokens", 1000)
	second.Invoice = "in_2"
	second.Subscription = "sub_2"
	w.invoice(lineOf("tokens", 1000), second)
	b := w.read(Query{Name: "in_2"}).Bills[0]
	same(t, b.Invoice.Owed.Decimal, "0")
	says(t, b.Notes, "1,000 billed by a line of invoice in_1 too")
}
