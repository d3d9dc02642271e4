package follow

import (
	"testing"
)

// minute does what a relay does each minute. The table is so large that its last pass has used up the budget for hours.
func (a *app) minute() {
	a.Helper()
	a.exec(`UPDATE weir.comparisons SET took = '1 min', began_at = began_at - interval '3 min', compared_at = compared_at - interval '3 min';
		UPDATE weir.audits SET at = at - interval '3 min'`)
	a.upkeep()
	a.must(a.comparer().RunIfDue(a.Context()))
}

const comparedNow = `SELECT (began_at > now() - interval '1 min')::text FROM weir.comparisons`

func TestYoungRowThatReturnsIsTakenBackAtOnce(t *testing.T) {
	for name, meanwhile := range map[string]func(*app){"remembered": (*app).minute, "within a minute": func(*app) {}} {
		t.Run(name, func(t *testing.T) {
			a := newApp(t, plain)
			a.follow(events)
			a.compare()
			a.exec(`INSERT INTO jobs (id, n) VALUES (1, 60), (2, 7)`)
			a.exec(`UPDATE jobs SET n = 100 WHERE id = 1`)
			meanwhile(a)
			for range 2 {
				a.exec(backUp + `DELETE FROM jobs; INSERT INTO jobs TABLE backup; DROP TABLE backup`)
				a.minute()
				a.bills("a 107")
			}
			a.minute()
			a.is(comparedNow, "false")
		})
	}
}

func TestOrdinaryChangesKeepToTheBudget(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.compare()
	a.exec(`INSERT INTO jobs (id, n) VALUES (1, 60), (2, 60)`)
	a.exec(`UPDATE jobs SET n = 100; UPDATE jobs SET ok = false; UPDATE jobs SET ok = true`)
	a.minute()
	a.is(comparedNow, "false")
	for _, compared := range []string{"true", "false", "false"} { // rows that double are a false lead only once
		a.exec(`UPDATE jobs SET n = n * 2`)
		a.minute()
		a.is(comparedNow, compared)
	}
	a.bills("a 1600")
}

func TestNewUnitIsTakenBackEachMinute(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`INSERT INTO jobs (id, n) SELECT id, 2 FROM generate_series(1, 4) id`)
	a.compare()
	a.exec(`ALTER TABLE jobs ALTER n TYPE int USING n * 100`)
	a.exec(`INSERT INTO jobs (id, n) VALUES (5, 300)`)
	a.minute()
	a.bills("a 11 !missed")
	a.exec(`INSERT INTO jobs (id, n) VALUES (6, 400)`)
	a.minute()
	a.bills("a 15 !missed")
}

func TestDeletedCountersAreForgotten(t *testing.T) {
	a := newApp(t, plain)
	a.follow(lifetimeCounters)
	a.exec(`INSERT INTO jobs SELECT generate_series(1, 1500), 1`)
	a.upkeep()
	a.exec(`DELETE FROM jobs WHERE id > 10; ANALYZE jobs`)
	after := func(days string) {
		a.exec(`UPDATE weir.billed_rows SET missed_at = missed_at - interval '` + days + ` days'; UPDATE weir.audits SET next_at = now()`)
		a.must(a.comparer().RunIfDue(a.Context()))
	}
	const remembered = `SELECT count(*)::text FROM weir.billed_rows`
	after("0")
	after("35")
	a.is(remembered, "1500")
	a.exec(`INSERT INTO jobs VALUES (11, 1)`)
	a.bills("a 1500 !loaded")
	a.decide("loaded", false)
	after("2")
	a.is(remembered, "11")

	a.exec(reinsert) // counters that are still there are known however long they have rested
	a.bills("a 1500 !loaded")
}
