package follow

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The advice on missed rows, by what weir takes for their cause.
var (
	billDifference = reasons[missedRows.Code].general.advice
	refundExcess   = reasons[missedRows.Code].causes["earlier_unit"].advice
)

// valueSetting is named by the advice that doubts the unit.
const valueSetting = "usage.tables.jobs.meters.sum.value"

// advises checks that the fix of a kind of problem has some texts. One with ! before it must be absent from all problems.
func (a *app) advises(kind *problem.Kind, texts ...string) {
	a.Helper()
	waiting, err := a.settings.Problems(a.Context(), a.owner)
	a.must(err)
	found, err := ComparisonProblems(a.Context(), a.owner, DefaultComparison())
	a.must(err)
	var said, fix string
	for _, p := range slices.Concat(waiting, found) {
		said += p.Text + " → " + p.Fix + "\n"
		if p.Is(kind) {
			fix += p.Fix + "\n"
		}
	}
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		if absent && strings.Contains(said, text) || !absent && !strings.Contains(fix, text) {
			a.Fatalf("%s: %q should be absent: %v, in\n%s", kind.Code, text, absent, said)
		}
	}
}

// The bill stays in the old unit, and nobody is told to bill what the new one seems to add.
func TestColumnChangesItsUnitBeforeTheSettings(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`INSERT INTO jobs (id, n) SELECT id, 2 FROM generate_series(1, 4) id`)
	a.exec(`ALTER TABLE jobs ALTER n TYPE int USING n * 100`)
	a.exec(`INSERT INTO jobs (id, n) VALUES (5, 300)`)
	a.compare()
	a.bills("a 11 !missed")
	a.advises(missedRows, valueSetting, " 5 of 5 ", "!"+billDifference)
	a.exec(`INSERT INTO jobs (id, n) VALUES (6, 450)`)
	a.compare()
	a.bills("a 15 !missed")

	a.exec(`INSERT INTO jobs (id, n) VALUES (7, 500)`)
	a.follow(`tenant: account, at: at, where: ok, meters: {sum: {value: n / 100}}`)
	a.advises(missedRows, "`weir usage audit --compare`", "!"+billDifference)
	a.compare()
	a.compare()
	a.bills("a 515 !missed")
	a.advises(missedRows, refundExcess, "!"+valueSetting)
	a.decide("missed", true)
	a.compare()
	a.bills("a 20")
	a.reports("")
}

func TestSteepPriceCutIsDismissedOnce(t *testing.T) {
	a := newApp(t, plain)
	a.follow(sumOf("n * 10"))
	a.exec(`INSERT INTO jobs (id, n) VALUES (1, 30)`)
	a.follow(events)
	a.compare()
	a.bills("a 300 !missed")
	a.decide("missed", false)
	a.compare()
	a.bills("a 300")
	a.reports("")
}

func TestOrdinaryDifferencesBlameNoUnit(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`INSERT INTO jobs (id, n) SELECT id, 10 FROM generate_series(1, 20) id`)
	a.unseen(`UPDATE jobs SET n = 13 WHERE id <= 4`)
	a.compare()
	a.advises(missedRows, billDifference, "!"+valueSetting)
	a.decide("missed", true)
	a.follow(`tenant: account, at: at, where: ok, meters: {sum: {value: n * 2}}`) // a new price
	a.compare()
	a.reports("")
}
