package follow

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

const (
	// threeHundred inserts rows of ten units, a minute apart. Its argument is the age of the latest.
	threeHundred = `INSERT INTO jobs SELECT i, 10, 'a', now() - interval '%s' - i * interval '1 min' FROM generate_series(1, 300) i`
	backUp       = `CREATE TABLE backup AS TABLE jobs;`
	restoreEach  = `DO $$ DECLARE j backup; BEGIN
		FOR j IN TABLE backup LOOP INSERT INTO jobs SELECT j.*; PERFORM set_config('weir.aged', '0', false); END LOOP; END $$`
)

// settleLate lets a relay find that no more late rows are coming, and then look once more.
func (a *app) settleLate() {
	a.Helper()
	a.exec(`UPDATE weir.waiting_usage SET noted_at = noted_at - interval '3 min';
		UPDATE weir.deleted_rows SET deleted_at = deleted_at - interval '3 min'`)
	a.upkeep()
	a.upkeep()
}

// newBilledApp has 300 rows that are billed, and whose usage is gone.
func newBilledApp(t *testing.T, tables, entry, age string) *app {
	a := newApp(t, tables)
	a.follow(entry)
	a.exec(fmt.Sprintf(threeHundred, age))
	a.settleLate()
	a.trim()
	a.exec(backUp)
	return a
}

// The bill is checked before a relay looks too: an invoice may be made at any moment.
func TestRestoredRowsAreNotBilledAgain(t *testing.T) {
	for name, restore := range map[string]string{
		"at once": `DELETE FROM jobs; INSERT INTO jobs TABLE backup`,
		"in parts": `TRUNCATE jobs; INSERT INTO jobs SELECT * FROM backup WHERE id <= 5;
			INSERT INTO jobs SELECT * FROM backup WHERE id > 5`,
		"each by a new connection": `DELETE FROM jobs;` + restoreEach,
		"twice":                    reinsert + `; DROP TABLE moved;` + reinsert,
	} {
		for _, age := range []string{"10 days", "2 days", "2 hours"} {
			t.Run(name+"/"+age, func(t *testing.T) {
				if name != "at once" {
					pgtest.Long(t)
				}
				a := newBilledApp(t, plain, events, age)
				a.exec(restore)
				a.bills("a 3000")
				a.exec(`INSERT INTO jobs SELECT 1000 + id, 10, 'a', at + '1 s' FROM backup WHERE id <= 50`) // an upload
				a.settleLate()
				a.bills("a 3500")
				a.reports("taken_back")
			})
		}
	}
}

func TestRestoreByCopy(t *testing.T) {
	a := newBilledApp(t, partitioned, events, "10 days")
	var dump bytes.Buffer
	_, err := a.session.PgConn().CopyTo(t.Context(), &dump, `COPY backup TO STDOUT`)
	a.must(err)
	a.exec(`TRUNCATE high`)
	_, err = a.session.PgConn().CopyFrom(t.Context(), &dump, `COPY high FROM STDIN`)
	a.must(err)
	a.settleLate()
	a.bills("a 3000")

	a.exec(`UPDATE jobs SET ok = id > 1`)
	a.settleLate()
	a.bills("a 2990")
}

func TestDoubtfulRestoreWaitsForAPerson(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct{ tables, age, restore, reason string }{
		"other values":       {plain, "10 days", `DELETE FROM jobs; INSERT INTO jobs SELECT id, 7, account, at FROM backup`, "reinserted"},
		"another tenant":     {plain, "2 days", `DELETE FROM jobs; INSERT INTO jobs SELECT id, n, 'b', at FROM backup`, "loaded"},
		"new ids":            {plain, "10 days", `DELETE FROM jobs; INSERT INTO jobs SELECT -id, n, account, at FROM backup`, "reinserted"},
		"no primary key":     {noKey, "10 days", `DELETE FROM jobs; INSERT INTO jobs TABLE backup`, "reinserted"},
		"older than 36 days": {plain, "40 days", `DELETE FROM jobs; INSERT INTO jobs SELECT -id, n, account, at FROM backup`, "reinserted"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newBilledApp(t, c.tables, events, c.age)
			a.exec(c.restore)
			a.exec(`INSERT INTO jobs SELECT 1000 + id, 1, 'c', at FROM backup WHERE id <= 50`)
			a.settleLate()
			a.bills("a 3000, c 50 !" + c.reason)
			a.decide(c.reason, false)
			a.bills("a 3000, c 50")
		})
	}
}

// Before an upgrade, nothing has remembered the rows whose usage is gone.
func TestRestoreOfRowsThatWereNeverRemembered(t *testing.T) {
	a := newBilledApp(t, plain, events, "10 days")
	a.exec(`TRUNCATE weir.billed_rows, weir.billed_rows_cursor`)
	a.exec(`INSERT INTO jobs SELECT 1000 + id, 10, 'a', at + '1 s' FROM backup WHERE id <= 50`)
	a.settleLate()
	a.bills("a 3500")
	a.exec(`DELETE FROM jobs; INSERT INTO jobs TABLE backup`)
	a.settleLate()
	a.bills("a 3500")
	a.reports("taken_back")

	a.exec(`TRUNCATE jobs, weir.billed_rows; INSERT INTO jobs TABLE backup`)
	a.settleLate()
	a.bills("a 3500 !reinserted")
}

// Devices report whole hours, so their rows differ only in their ids.
func TestEqualUploadsOfTwoDevicesAreBilled(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	for device := 1; device <= 2; device++ {
		a.exec(fmt.Sprintf(`INSERT INTO jobs SELECT %d000 + i, 1, 'a', date_trunc('day', now()) - i * interval '1 hour'
			FROM generate_series(101, 200) i`, device))
		a.settleLate()
		a.bills(fmt.Sprintf("a %d00", device))
	}
}

// Each unit is remembered once, whether its transaction is slow, or the relay reads in portions.
func TestBilledRowsFollowTheUsage(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	slow := a.connect()
	_, err := slow.Exec(t.Context(), `BEGIN; INSERT INTO jobs VALUES (0, 1000)`)
	a.must(err)
	for id := 1; id <= 5; id++ {
		a.exec(fmt.Sprintf(`INSERT INTO jobs VALUES (%d, 1)`, id))
	}
	const remembered = `SELECT count(*) || ' rows, ' || sum(value) FROM weir.billed_rows`
	a.is(`SELECT weir.remember_billed_rows(1)::text`, "true")
	a.is(remembered, "2 rows, 2")
	a.upkeep()
	a.is(remembered, "5 rows, 5")
	_, err = slow.Exec(t.Context(), `COMMIT`)
	a.must(err)
	a.exec(`UPDATE jobs SET n = n + 10 WHERE id = 1`)
	a.upkeep()
	a.upkeep()
	a.is(remembered, "6 rows, 1015")

	a.exec(`UPDATE weir.billed_rows SET at = at - interval '37 days' WHERE value = 1`)
	a.upkeep()
	a.is(remembered, "2 rows, 1011")
}

// The migration renews the triggers, and the first upkeep remembers the usage that is still kept.
func TestUpgradeKnowsBilledRows(t *testing.T) {
	pgtest.Long(t)
	a := followedAt(t, 118, plain)
	a.exec(`INSERT INTO jobs VALUES (1, 100, 'a', now() - interval '2 hours')`)
	a.must(migrations.Up(t.Context(), a.db.URL()))
	a.upkeep()
	a.exec(reinsert)
	a.bills("a 100")
	a.upkeep()
	a.bills("a 100")
}

var restoreScripts = map[string]script{
	"a late row returns before it is billed": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 30), 1, 'a', now() - interval '4d'; ` + reinsert + ` →
		pause → a 30`},
	"a changed row with a price and a parent": {tables: plans + chats,
		entry: `tenant: SELECT team FROM public.chats WHERE id = jobs.account, at: at, meters: {count: {}, sum: {value: n * (SELECT price FROM public.plans)}}`,
		lines: `
		INSERT INTO jobs VALUES (1, 60, 'a', now() - interval '3h'); UPDATE jobs SET n = 100 → b count 1, b 200
		upkeep → b count 1, b 200
		` + reinsert + ` → b count 1, b 200
		upkeep → b count 1, b 200
		UPDATE plans SET price = 3; ` + reinsert + ` → b count 1, b 200
		upkeep → b count 1, b 200`},
	"running rows": {entry: spans, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '9h', NULL), (2, 1, 'b', now() - interval '9d', now() - interval '8d') → a 9, b 24
		` + reinsert + ` → a 9, b 24
		` + reinsert + ` → a 9, b 24
		UPDATE jobs SET ended = at + '4h' WHERE id = 1 → a 4, b 24
		DELETE FROM jobs; INSERT INTO jobs VALUES (1, 1, 'c', now() - interval '7h') → a 4, b 24, c 7
		UPDATE jobs SET id = 2 → a 4, b 24, c 7
		DELETE FROM jobs → a 4, b 24, c 7`},
	"counters": {entry: counters, lines: `
		INSERT INTO jobs SELECT generate_series(1, 6), 100 → a 600
		upkeep → a 600
		` + reinsert + ` → a 600 !loaded
		dismiss loaded → a 600
		DELETE FROM jobs; INSERT INTO jobs SELECT generate_series(1, 6), 1 → a 606`},
	"counters that are never reset": {entry: lifetimeCounters, lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10); UPDATE jobs SET n = n + 5 → a 120
		upkeep → a 120
		` + backUp + `DELETE FROM jobs; INSERT INTO jobs SELECT * FROM backup WHERE id = 1 → a 120 !loaded
		dismiss loaded → a 120
		INSERT INTO jobs VALUES (2, 1); INSERT INTO jobs VALUES (3, 100); UPDATE jobs SET n = n + 1 → a 224`},
	"a forgotten weir.moving": {lines: `
		INSERT INTO jobs SELECT i, i, 'a', now() - interval '3h' FROM generate_series(1, 20) i → a 210
		UPDATE jobs SET n = n * 1000 → a 210
		upkeep → a 210 !old
		follow ` + sumOf("n / 1000") + ` → a 210 !old
		dismiss old → a 210
		UPDATE jobs SET n = n + 1000 → a 210
		upkeep → a 230`},
	"a counter's price comes late": {tables: rateTables,
		entry: `tenant: account, rows: counters, where: ok, meters: {sum: {value: n * ` + rateLookup + `}}`, lines: `
		INSERT INTO jobs (id, n, model, ok) VALUES (1, 1, 'old', true), (2, NULL, 'new', true), (3, 5, 'new', false) → a 3
		UPDATE jobs SET n = 10 WHERE id = 2 → a 3 !unreadable
		UPDATE jobs SET n = n + 10 → a 33 !unreadable
		upkeep → a 33 !unreadable
		INSERT INTO rates VALUES ('new', 5); UPDATE jobs SET n = 21 WHERE id = 2 → a 38 !unreadable
		upkeep → a 138`},
}

func TestRowsThatReturn(t *testing.T) {
	pgtest.Long(t)
	for name, s := range restoreScripts {
		t.Run(name, s.play)
	}
}
