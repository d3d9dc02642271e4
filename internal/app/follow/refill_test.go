package follow

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	// A time has microseconds, whatever the clock shows.
	preciseNow = `date_trunc('second', now()) + '1 us'`
	coarseNow  = `date_trunc('second', now())`

	refill  = `INSERT INTO jobs SELECT id + 1000, n, account, at FROM backup;`
	copyOne = `INSERT INTO jobs SELECT id + 1000, n, account, at FROM backup WHERE id = $i`
)

// thirty inserts rows of 100 units, which are two minutes apart.
func thirty(latest string) string {
	return `INSERT INTO jobs SELECT i, 100, 'a', ` + latest + ` - i * interval '2 min' FROM generate_series(1, 30) i`
}

// each runs a statement once for each i, in a transaction of its own.
func (a *app) each(first, last int, sql string) {
	a.Helper()
	for i := first; i <= last; i++ {
		a.exec(strings.ReplaceAll(sql, "$i", fmt.Sprint(i)))
	}
}

// newComparedApp has had its first comparison, so that the next one needs a reason.
func newComparedApp(t *testing.T, tables, entry string) *app {
	a := newApp(t, cmp.Or(tables, plain))
	a.follow(cmp.Or(entry, events))
	a.compare()
	return a
}

func TestRefillWithNewIDsIsTakenBackAtOnce(t *testing.T) {
	refills := map[string]func(*app){
		"at once": func(a *app) { a.exec(`DELETE FROM jobs;` + refill) },
		"compared while empty": func(a *app) {
			a.exec(`TRUNCATE jobs`)
			a.compare()
			a.exec(refill)
		},
		"row by row": func(a *app) {
			a.exec(`DELETE FROM jobs`)
			a.each(1, 20, copyOne)
			a.exec(`INSERT INTO jobs VALUES (500, 1, 'b'); UPDATE jobs SET n = 0 WHERE id = 500`)
			a.minute()
			a.each(21, 30, copyOne)
		},
		"twice": func(a *app) {
			a.exec(`DELETE FROM jobs;` + refill)
			a.exec(`DELETE FROM jobs; INSERT INTO jobs SELECT -id, n, account, at FROM backup`)
		},
		"and again later": func(a *app) {
			a.exec(`DELETE FROM jobs;` + refill)
			a.minute()
			a.exec(`DELETE FROM jobs; INSERT INTO jobs SELECT -id, n, account, at FROM backup`)
		},
		"the ids restart": func(a *app) {
			a.exec(`TRUNCATE jobs; INSERT INTO jobs SELECT 31 - id, n, account, at FROM backup`)
		},
	}
	for rows, c := range map[string]struct{ insert, problem string }{
		"precise times": {thirty(preciseNow), "taken_back"},
		"whole seconds": {thirty(coarseNow), "loaded"},
		"one day":       {`INSERT INTO jobs SELECT i, 90 + i % 3 * 10, 'a', ` + coarseNow + ` - interval '5h' FROM generate_series(1, 30) i`, "loaded"},
	} {
		for name, refill := range refills {
			// Among rows of one time, two loads look like a queue, a reused id like a changed row, and half a refill like chance.
			if rows == "one day" && (name == "twice" || name == "the ids restart" || name == "row by row") {
				continue
			}
			t.Run(rows+"/"+name, func(t *testing.T) {
				if name != "at once" {
					pgtest.Long(t)
				}
				a := newComparedApp(t, "", "")
				a.exec(c.insert)
				a.minute()
				a.is(comparedNow, "false")

				a.exec(backUp)
				refill(a)
				a.minute()
				a.is(billSQL, "a 3000")
				a.reports(c.problem)

				a.exec(`INSERT INTO jobs VALUES (100, 7)`)
				a.minute()
				a.is(comparedNow, "false")
				a.compare()
				a.is(billSQL, "a 3007")
			})
		}
	}
}

// No relay has seen the rows before they return, and they have prices, a parent and two meters.
func TestRefillWithinAMinute(t *testing.T) {
	a := newComparedApp(t, plans+chats,
		`tenant: SELECT team FROM public.chats WHERE id = jobs.account, at: at, meters: {count: {}, sum: {value: n * (SELECT price FROM public.plans)}}`)
	a.exec(thirty(preciseNow))
	a.exec(backUp + `DELETE FROM jobs;` + refill)
	a.minute()
	a.bills("b count 30, b 6000")
	a.exec(`UPDATE plans SET price = 5; UPDATE jobs SET n = 0 WHERE id = 1001`)
	a.compare()
	a.bills("b count 30, b 5800")
}

func TestSlowRefillOfOneDayIsFoundOnceItIsComplete(t *testing.T) {
	a := newComparedApp(t, "", "")
	a.exec(`INSERT INTO jobs SELECT i, 90 + i % 3 * 10, 'a', ` + coarseNow + ` - interval '5h' FROM generate_series(1, 30) i`)
	a.exec(backUp + `DELETE FROM jobs`)
	a.each(1, 20, copyOne)
	a.minute()
	a.each(21, 30, copyOne)
	a.exec(`UPDATE weir.comparisons SET began_at = began_at - interval '3 hours', compared_at = compared_at - interval '3 hours';
		UPDATE weir.audits SET at = at - interval '3 hours'`)
	a.minute()
	a.bills("a 3000 !loaded")
}

func TestEachCopyIsTakenBackOnce(t *testing.T) {
	a := newComparedApp(t, "", "")
	a.exec(`INSERT INTO jobs SELECT i, 100, 'a', ` + preciseNow + ` - i % 3 * interval '2 min' FROM generate_series(1, 30) i`)
	a.exec(backUp + `DELETE FROM jobs; DELETE FROM backup WHERE id > 12;` + refill)
	for range 2 {
		a.compare()
		a.bills("a 3000")
	}
}

func TestDecisionOnCopiesStands(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct {
		latest, session string
		bill            bool
		want            string
	}{
		"dismissed":        {coarseNow, "", false, "a 3000"},
		"billed":           {coarseNow, "", true, "a 6000"},
		"a dump is billed": {preciseNow, `SET LOCAL check_function_bodies = off;`, true, "a 6000"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newComparedApp(t, "", "")
			a.exec(thirty(c.latest))
			a.exec(backUp + c.session + `DELETE FROM jobs;` + refill)
			a.minute()
			a.bills("a 3000 !loaded")
			a.decide("loaded", c.bill)
			a.compare()
			a.bills(c.want)
		})
	}
}

func TestOrdinaryTwinsAreBilled(t *testing.T) {
	pgtest.Long(t)
	const (
		began   = `(SELECT at FROM began)`
		upload  = `INSERT INTO jobs SELECT $i * 1000 + s, 1, 'a', ` + began + ` - s * interval '1 min' FROM generate_series(1, 50) s;`
		process = `DELETE FROM jobs;`
	)
	for name, c := range map[string]struct {
		work func(*app)
		want string
	}{
		"equal events of one second in a queue": {want: "a 300", work: func(a *app) {
			a.each(1, 3, process+`INSERT INTO jobs SELECT $i * 1000 + s, 1, 'a', `+began+` FROM generate_series(1, 100) s`)
		}},
		"a queue that is half processed": {want: "a 60", work: func(a *app) {
			a.each(1, 60, `INSERT INTO jobs VALUES ($i, 1, 'a', `+began+` - $i % 5 * interval '1 s')`)
			a.exec(`DELETE FROM jobs WHERE id <= 47`)
		}},
		"two events for each precise time in a queue": {want: "a 40", work: func(a *app) {
			a.each(0, 39, `INSERT INTO jobs VALUES ($i, 1, 'a', `+began+` + ($i / 2 + 1) * interval '1 us')`)
			a.exec(`DELETE FROM jobs WHERE id % 2 = 0`)
		}},
		"two equal devices": {want: "a 100", work: func(a *app) { a.each(1, 2, upload) }},
		"two equal devices and retention": {want: "a 100", work: func(a *app) {
			a.each(1, 2, upload)
			a.exec(`DELETE FROM jobs WHERE at < ` + began + ` - interval '20 min'`)
		}},
		"a late upload to a busy queue": {want: "a 4050", work: func(a *app) {
			a.exec(`INSERT INTO jobs SELECT -s, 1, 'a', ` + began + ` - s * interval '1 s' FROM generate_series(1, 4000) s`)
			a.each(1, 1, process+upload)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			a := newComparedApp(t, plain+`CREATE TABLE began AS SELECT `+coarseNow+` AS at`, "")
			c.work(a)
			a.compare()
			a.reports("")
			a.bills(c.want)
		})
	}
}

func TestOrdinaryTwinsKeepToTheBudget(t *testing.T) {
	a := newComparedApp(t, plain+`CREATE TABLE began AS SELECT `+coarseNow+` AS at`, "")
	a.each(1, 10, `DELETE FROM jobs; INSERT INTO jobs SELECT $i, 1, 'a', at FROM began`)
	a.minute()
	a.is(comparedNow, "false")
	for device, compared := range []string{"false", "true", "false", "false"} { // equal uploads are a false lead only once
		a.each(device, device, `INSERT INTO jobs SELECT 1000 * ($i + 1) + s, 1, 'a', at - s * interval '1 hour' FROM began, generate_series(1, 5) s`)
		a.minute()
		a.is(comparedNow, compared)
	}
	a.bills("a 30")
}
