package follow

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// advises checks the texts and fixes of all problems. A text with ! before it must be absent.
func (a *app) advises(texts ...string) {
	a.Helper()
	waiting, err := a.settings.Problems(a.Context(), a.owner)
	a.must(err)
	found, err := ComparisonProblems(a.Context(), a.owner, DefaultComparison())
	a.must(err)
	var said string
	for _, p := range slices.Concat(waiting, found) {
		said += p.Text + " → " + p.Fix + "\n"
	}
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		if strings.Contains(said, text) == absent {
			a.Fatalf("%q should be absent: %v, in\n%s", text, absent, said)
		}
	}
}

// Nobody is told to bill what a column's new unit seems to add, and what it has billed in the meantime is named.
func TestColumnChangesItsUnitBeforeTheSettings(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`INSERT INTO jobs (id, n) SELECT id, 2 FROM generate_series(1, 4) id`)
	a.exec(`ALTER TABLE jobs ALTER n TYPE int USING n * 100`)
	a.exec(`INSERT INTO jobs (id, n) VALUES (5, 300)`)
	a.compare()
	a.advises("Check the settings first, since 4 of 5", "stay billed in the wrong unit", "!Bill the difference")

	a.follow(`tenant: account, at: at, where: ok, meters: {sum: {value: n / 100}}`)
	a.advises("the settings have changed since", "!Bill the difference")
	a.compare()
	a.bills("a 308")
	a.advises("300 of `sum` stay billed for 1 row", "today's settings give 3", "--why earlier_settings --dismiss")

	a.decide(EarlierSettings, false)
	a.reports("")
	a.compare()
	a.reports("")
	a.bills("a 308")
	a.follow(`tenant: account, at: at, where: ok, meters: {sum: {value: n / 1000.0}}`)
	a.compare()
	a.reports("earlier_settings")
}

func TestOrdinaryDifferencesBlameNoUnit(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`INSERT INTO jobs (id, n) SELECT id, 10 FROM generate_series(1, 20) id`)
	a.unseen(`UPDATE jobs SET n = 13 WHERE id <= 4`)
	a.compare()
	a.advises("Bill the difference", "!Check the settings")
	a.decide("missed", true)
	a.follow(`tenant: account, at: at, where: ok, meters: {sum: {value: n * 2}}`) // a new price
	a.compare()
	a.reports("")
}
