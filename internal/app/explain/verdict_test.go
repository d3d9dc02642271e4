package explain

import (
	"fmt"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/machine"
)

// attempt counts, and tries all pending items as the period ends. No answer comes.
func (w *world) attempt() {
	w.t.Helper()
	w.count()
	var ids []int64
	w.must(w.db.Pool().QueryRow(w.t.Context(), `SELECT ARRAY(SELECT id FROM weir.deliveries WHERE open)`).Scan(&ids))
	store := machine.NewStore(w.pool, machine.DefaultPolicy())
	_, err := store.Claim(w.t.Context(), machine.Claimer{Exporter: "stripe", Owner: "relay"}, ids)
	w.must(err)
	w.force(fmt.Sprintf(`UPDATE weir.deliveries SET first_attempt_at = '%s' WHERE open`, ends.Format(time.RFC3339)))
}

// differ stores another verdict for all lines. causes is JSON.
func (w *world) differ(expected, causes string) {
	w.t.Helper()
	w.exec(`UPDATE weir.invoice_lines
		SET result = result || jsonb_build_object('status', 'differs', 'expected', $1::text, 'causes', $2::text::jsonb)`,
		expected, causes)
}

func TestUsageSinceTheComparisonAddsUp(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 100, "a")
	w.use("acme", "calls", day, 1, "a")
	w.use("acme", "stored", day, 5, "a")
	w.sendInTime()
	w.use("acme", "tokens", 2*day, 5, "a")
	w.attempt()
	w.use("acme", "tokens", 3*day, 20, "a")
	w.count()
	calls := lineOf("calls", 1)
	calls.Estimated = true
	lines := []feeds.Line{calls, lineOf("stored", 5), lineOf("tokens", 105)}
	w.invoice(lines...)
	w.use("acme", "tokens", 3*day, 8, "a")
	w.use("acme", "calls", 3*day, 1, "a")
	w.use("acme", "stored", 3*day, 9, "a")
	w.send()
	want := []string{"calls 2 = 2 late-1 = 1", "stored 9 = 9 late-4 = 5", "tokens 133 unsent-5 = 128 arrived+5 late-28 = 105"}
	bills(t, w.read(Query{Name: "in_1"}), want...)
	w.invoice(lines...)
	bills(t, w.read(Query{Name: "in_1"}), want...)
}

// The line has the first level. The second came late, and the third is still on its way.
func TestALateLevelIsNotCountedAfterAll(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "stored", day, 5, "a")
	w.sendInTime()
	w.use("acme", "stored", 3*day, 30, "a")
	w.attempt()
	w.enqueue("usage", "late", 2*day, 27, `{"meter": "stored"}`, "")
	w.send()
	w.invoice(lineOf("stored", 5))
	bills(t, w.read(Query{Name: "in_1"}), "stored 30 unsent-3 = 27 late-22 = 5")
}

func TestALineWithoutAVerdictStillShowsLateUsage(t *testing.T) {
	w := newWorld(t)
	var lines []feeds.Line
	for _, meter := range []string{"stored", "tokens"} {
		w.use("acme", meter, day, 5, "a")
		l := lineOf(meter, 6)
		l.Doubt = "the line is an invoice item"
		lines = append(lines, l)
	}
	w.sendInTime()
	w.use("acme", "stored", 2*day, 9, "a")
	w.use("acme", "tokens", 2*day, 9, "a")
	w.send()
	w.invoice(lines...)
	bills(t, w.read(Query{Name: "in_1"}), "stored 9 = 9 late-4 not_compared+1 = 6", "tokens 14 = 14 late-9 not_compared+1 = 6")
}

// Usage was carried forward from a line, and then its invoice was voided.
func TestWhatAVoidLineHasCarriedIsNamed(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 10, "a")
	w.sendInTime()
	l := lineOf("tokens", 3)
	l.ReplacedBy = "in_2"
	w.invoice(l)
	w.exec(`UPDATE weir.invoice_lines SET result = result - 'why'`)
	w.differ("0", `[{"code": "regenerated", "quantity": "3", "why": "it is billed twice"}]`)
	bills(t, w.read(Query{Name: "in_1"}), "tokens 10 = 10 carried+3 not_compared-10 = 3")
}

func TestLateUsageIsInThePricesUnit(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 1500, "a")
	w.sendInTime()
	l := lineOf("tokens", 2)
	l.DivideBy = 1000
	l.RoundUp = true
	w.invoice(l)
	w.use("acme", "tokens", day, 600, "a")
	w.send()
	const want = "tokens 2100 = 2100 divided-2,097 late-1 = 2"
	bills(t, w.read(Query{Name: "in_1"}), want)
	w.invoice(l)
	bills(t, w.read(Query{Name: "in_1"}), want)
}

func TestALevelThatWasNeverSentIsNamed(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "stored", day, 5, "a")
	w.sendInTime()
	w.force(`UPDATE weir.windows SET total = 8`) // as if the item with this level had gone to a later period
	w.invoice(lineOf("stored", 5))
	bills(t, w.read(Query{Name: "in_1"}), "stored 8 missed_level-3 = 5 = 5")
}

// The period's earlier line bills 2 of a maximum of 3, and weir has no edge for the change of price.
func TestAMaximumFollowsTheLineBeforeIt(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "seats", day, 2, "a")
	w.sendInTime()
	w.use("acme", "seats", 3*day, 3, "a")
	w.sendInTime()
	before := lineOf("seats", 2)
	before.End = begins.Add(2 * day)
	after := lineOf("seats", 1)
	after.Start = before.End
	after.InvoiceStart = begins
	w.invoice(before, after)
	bills(t, w.read(Query{Name: "in_1"}), "seats 2 = 2 = 2", "seats 3 earlier_price-2 = 1 = 1")
}

func TestStoredCausesBecomeStepsOrNotes(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 10, "a")
	w.sendInTime()
	w.invoice(lineOf("tokens", 7))
	w.differ("10", `[{"code": "meter_replaced", "quantity": "-3", "why": "the meter was deactivated"}]`)
	r := w.read(Query{Name: "in_1"})
	bills(t, r, "tokens 10 = 10 missing-3 = 7")
	same(t, r.Bills[0].Invoice.Steps[0].Why, "the meter was deactivated")

	w.invoice(lineOf("tokens", 10))
	w.differ("7", `[{"code": "corrected_max", "quantity": "3", "why": "taken off a peak by a correction"}]`)
	r = w.read(Query{Name: "in_1"})
	bills(t, r, "tokens 10 = 10 = 10")
	says(t, r.Bills[0].Notes, "line: 3 taken off a peak by a correction.")
	same(t, r.Bills[0].Agrees, "false")

	w.invoice(lineOf("tokens", 7))
	w.differ("10", `[{"code": "of_a_later_release", "quantity": "-3", "why": "lost on its way"}]`)
	r = w.read(Query{Name: "in_1"})
	bills(t, r, "tokens 10 = 10 unexplained-3 = 7")
	says(t, r.Bills[0].Notes, "line: 3 lost on its way.")

	item := lineOf("tokens", 15)
	item.Doubt = "the line is an invoice item"
	w.invoice(item)
	w.exec(`UPDATE weir.invoice_lines SET result = result || $1::text::jsonb`,
		`{"causes": [{"code": "unexplained", "quantity": "5", "possible": true, "why": "on a line that can't be compared"}]}`)
	r = w.read(Query{Name: "in_1"})
	bills(t, r, "tokens 10 = 10 not_compared+5 = 15")
	says(t, r.Bills[0].Notes, "up to 5. That amount was on a line that can't be compared.")
}

// The line has a part of an item that got no answer, and of those that came when the draft may have taken no more.
func TestPossibleCausesShareTheDifference(t *testing.T) {
	w := newWorld(t)
	w.use("acme", "tokens", day, 100, "a")
	w.sendInTime()
	w.use("acme", "tokens", 2*day, 5, "a")
	w.attempt()
	l := lineOf("tokens", 55)
	l.Drafted = begins
	w.invoice(l)
	bills(t, w.read(Query{Name: "in_1"}), "tokens 105 unsent-5 = 100 late-45 = 55")

	l.Drafted = l.Fixed
	l.Quantity = decimal.NewFromInt(102)
	w.invoice(l)
	bills(t, w.read(Query{Name: "in_1"}), "tokens 105 unsent-5 = 100 arrived+2 = 102")
}

// A line that shows no fraction has an item without an answer, and one that seems to have come too late.
func TestATruncatedLineThatTheComparisonCallsEqual(t *testing.T) {
	w := newWorld(t)
	w.enqueue("usage", "in time", day, 0, `{"value": "10.5"}`, "")
	w.enqueue("usage", "in time too", day, 0, `{"meter": "calls", "value": "10.5"}`, "")
	w.sendInTime()
	w.enqueue("usage", "unanswered", day, 5, `{}`, "")
	w.attempt()
	w.enqueue("usage", "afterwards", day, 5, `{"meter": "calls"}`, "")
	w.send()
	lines := []feeds.Line{lineOf("calls", 15), lineOf("tokens", 15)}
	for i := range lines {
		lines[i].Truncated = true
	}
	w.invoice(lines...)
	bills(t, w.read(Query{Name: "in_1"}),
		"calls 15.5 = 15.5 rounded-0.5 = 15", "tokens 15.5 unsent-5 = 10.5 arrived+5 rounded-0.5 = 15")

	w.enqueue("usage", "since the comparison", day, 1, `{"meter": "calls"}`, "")
	w.send()
	var statuses []string
	for _, item := range w.read(Query{Name: "in_1", Meter: "calls", Hour: begins.Add(day)}).Bills[0].Detail.Items {
		statuses = append(statuses, item.Status)
	}
	same(t, statuses, "[Accepted Accepted Accepted, too late for the invoice]")
}
