package follow

import "testing"

// fiveMinutes does what a relay does once the last pass is that old.
func (a *app) fiveMinutes() {
	a.Helper()
	a.exec(`UPDATE weir.comparisons SET took = '1 s', began_at = began_at - interval '5 min', compared_at = compared_at - interval '5 min',
		next_edge = now() + interval '10 days'`)
	a.upkeep()
	a.must(a.comparer().RunIfDue(a.Context()))
}

func TestRefillWithNewIDsIsFoundWithinMinutes(t *testing.T) {
	for name, meanwhile := range map[string]func(*app){"compared while empty": (*app).fiveMinutes, "at once": func(*app) {}} {
		t.Run(name, func(t *testing.T) {
			a := newApp(t, plain)
			a.follow(events)
			a.compare()
			a.exec(`INSERT INTO jobs SELECT generate_series(1, 30), 100`)
			a.fiveMinutes()
			a.is(comparedNow, "false")

			a.exec(backUp + `TRUNCATE jobs`)
			meanwhile(a)
			a.exec(`INSERT INTO jobs SELECT id + 30, n, account, at FROM backup`)
			a.fiveMinutes()
			a.bills("a 6000 !missed")
			a.decide("missed", true)
			a.bills("a 3000")

			a.fiveMinutes()
			a.exec(`INSERT INTO jobs VALUES (100, 7)`)
			a.fiveMinutes()
			a.is(comparedNow, "false")
		})
	}
}
