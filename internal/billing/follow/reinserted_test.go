package follow

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

const (
	// moments has a time with microseconds, one with whole seconds and a date, all of the last two days.
	moments = `CREATE TABLE moments AS SELECT s + '1 us' AS precise, s AS coarse, date_trunc('day', s, 'UTC') AS day
		FROM date_trunc('second', now() - interval '3 hours') s;`
	elsewhere = `date_trunc('day', precise, 'Asia/Kathmandu')`
	hour      = `date_trunc('hour', precise)`
	quarter   = `date_bin('15 min', precise + '3 hours', day)`

	noKey = plain + `ALTER TABLE jobs DROP CONSTRAINT jobs_pkey;`

	timeInKey   = `ALTER TABLE jobs DROP CONSTRAINT jobs_pkey, ADD PRIMARY KEY (id, at);`
	pricedParts = partitioned + `CREATE TABLE plans AS SELECT 10 AS price, true AS paid;`

	refill = `INSERT INTO jobs SELECT id + 1000, n, account, at FROM backup;`
)

// rows returns the statement that inserts rows of tenant a at one of the moments. Each row is an id and a quantity.
func rows(moment, values string) string {
	return `INSERT INTO jobs SELECT id, n, 'a', ` + moment + ` FROM moments, (VALUES ` + values + `) v (id, n);`
}

// thirty inserts rows of 100 units, which are two minutes apart.
func thirty(latest string) string {
	return `INSERT INTO jobs SELECT i, 100, 'a', ` + latest + ` - i * interval '2 min' FROM moments, generate_series(1, 30) i;`
}

func totals(moment, remove string, totals ...int) (steps []string) {
	for _, total := range totals {
		steps = append(steps, remove+rows(moment, fmt.Sprintf("(1, %d)", total)))
	}
	return steps
}

// habit is a list of transactions, and what they are billed by each value of the setting reinserted.
type habit struct {
	tables, entry  string
	steps          []string
	adds, replaces string
}

var habits = map[string]habit{
	"a worker replaces its task": {adds: "a 90", replaces: "a 30", steps: []string{
		rows("precise", "(1, 30)"), `DELETE FROM jobs;` + rows("precise", "(2, 30)"), `DELETE FROM jobs;` + rows("precise", "(3, 30)"),
		`DELETE FROM jobs`}},
	"a queue has a date in its key": {adds: "a 150", replaces: "a 50", steps: []string{
		rows("day", "(1, 50)"), `DELETE FROM jobs`, rows("day", "(1, 50)"), `DELETE FROM jobs`, rows("day", "(1, 50)")}},
	"a queue has another zone's date in its key": {tables: plain + timeInKey, adds: "a 100", replaces: "a 50", steps: []string{
		rows(elsewhere, "(1, 50)"), `DELETE FROM jobs`, rows(elsewhere, "(1, 50)")}},
	"an hourly rollup is truncated and restored": {tables: plain + timeInKey, adds: "a 100", replaces: "a 50", steps: []string{
		rows(hour, "(1, 50)"), `TRUNCATE jobs`, rows(hour, "(1, 50)")}},
	"an hourly rollup is copied, and deleted later": {tables: plain + timeInKey, adds: "a 100", replaces: "a 50", steps: []string{
		rows(hour, "(1, 50)"), rows(hour, "(2, 50)"), `DELETE FROM jobs WHERE id = 1`}},
	"a priced rollup's partition is restored": {tables: pricedParts + timeInKey, entry: priced, adds: "a 400", replaces: "a 200", steps: []string{
		rows(quarter, "(1, 10), (2, 10)"), `TRUNCATE high`, rows(quarter, "(1, 10)"), rows(quarter, "(2, 10)")}},
	"a partition is lost after a price cut": {tables: pricedParts, entry: priced, adds: "a 220", replaces: "a 200", steps: []string{
		rows("day", "(-1, 2), (1, 10)"), `UPDATE plans SET price = 5; TRUNCATE low`, rows("day", "(2, 20)")}},
	"an ORM inserts first": {adds: "a 320", replaces: "a 170", steps: []string{
		rows("coarse", "(1, 100), (2, 50)"), rows("coarse", "(3, 120), (4, 50)") + `DELETE FROM jobs WHERE id < 3`}},
	"an ORM saves twice in a transaction": {adds: "a 200", replaces: "a 100", steps: []string{
		rows("precise", "(1, 100)") + `DELETE FROM jobs;` + rows("precise", "(2, 100)")}},
	"an ORM keeps the ids": {adds: "a 270", replaces: "a 170", steps: []string{
		rows("precise", "(1, 100), (2, 50)"), `DELETE FROM jobs;` + rows("precise", "(1, 120), (2, 50)")}},
	"a discount is saved anew": {adds: "a 160", replaces: "a 80", steps: []string{
		rows("precise", "(1, 100), (2, -20)"), `DELETE FROM jobs;` + rows("precise", "(3, 100), (4, -20)")}},
	"a parent goes with its rows": {tables: plain + chats + ";", entry: lookup, adds: "b 200", replaces: "b 100", steps: []string{
		rows("precise", "(1, 100)"), `DELETE FROM chats; DELETE FROM jobs`, `INSERT INTO chats VALUES ('a', 'b');` + rows("precise", "(2, 100)")}},
	"a rollup without a key": {tables: noKey, adds: "a 1000", replaces: "a 400",
		steps: totals("day", `DELETE FROM jobs;`, 100, 250, 250, 400)},
	"a rollup falls and rises": {tables: noKey, adds: "a 280", replaces: "a 120",
		steps: totals("day", `DELETE FROM jobs;`, 100, 60, 120)},
	"a rollup is truncated": {tables: noKey, adds: "a 1000", replaces: "a 400",
		steps: totals("day", `TRUNCATE jobs;`, 100, 250, 250, 400)},
	"a rollup with a key is truncated": {adds: "a 1000", replaces: "a 400",
		steps: totals("day", `TRUNCATE jobs;`, 100, 250, 250, 400)},
	"a rollup of last week": {tables: noKey, adds: "a 1000", replaces: "a 400",
		steps: append([]string{`SET weir.aged = 20`}, totals("day - interval '5 days'", `DELETE FROM jobs;`, 100, 250, 250, 400)...)},
	"a day's counter gets a new id": {entry: dailyCounters, adds: "a 360", replaces: "a 260", steps: []string{
		rows("day", "(1, 100)"), `DELETE FROM jobs;` + rows("day", "(2, 250)"), `UPDATE jobs SET n = 260`}},
	"a partition is refilled": {tables: partitioned, adds: "a 6000", replaces: "a 3000", steps: []string{
		thirty("precise"), backUp + `DELETE FROM high`, refill}},
	"a partition is truncated": {tables: partitioned, adds: "a 6000", replaces: "a 3000", steps: []string{
		thirty("precise"), backUp + `TRUNCATE high`, refill}},
	"a partition of last week is dropped": {tables: partitioned, adds: "a 6000", replaces: "a 3000", steps: []string{
		thirty("day - interval '9 days'"), `SELECT weir.settle_waiting('jobs', 'late', 'infinity', true)`,
		backUp + `DROP TABLE high; CREATE TABLE again PARTITION OF jobs DEFAULT`, refill}},
	"a partition without a key is detached": {tables: partitioned + `ALTER TABLE jobs DROP CONSTRAINT jobs_pkey;`,
		adds: "a 227", replaces: "a 127", steps: []string{
			rows("day", "(-1, 7), (1, 100)"), `ALTER TABLE jobs DETACH PARTITION high`, rows("day", "(-2, 120)")}},
	"a date in the key of an old row": {adds: "a 100", replaces: "a 50", steps: []string{
		rows("day - interval '5 days'", "(1, 50)"), `DELETE FROM jobs`, rows("day - interval '5 days'", "(1, 50)"),
		`SELECT weir.review_rows(99)`}},
	"a table is refilled from a file": {adds: "a 6000", replaces: "a 3000", steps: []string{
		thirty("coarse"), backUp + `TRUNCATE jobs`, refill}},
	"the ids restart": {adds: "a 6000", replaces: "a 3000", steps: []string{
		thirty("precise"), backUp + `TRUNCATE jobs; INSERT INTO jobs SELECT 31 - id, n, account, at FROM backup`}},
	"rows are copied, and deleted later": {adds: "a 6000", replaces: "a 3000", steps: []string{
		thirty("precise"), backUp + refill, `DELETE FROM jobs WHERE id < 1000`}},
	"a refill has prices, a parent and two meters": {tables: plans + chats + ";",
		entry: `tenant: SELECT team FROM public.chats WHERE id = jobs.account, at: at, meters: {count: {}, sum: {value: n * (SELECT price FROM public.plans)}}`,
		adds:  "b count 60, b 11800", replaces: "b count 30, b 5800", steps: []string{
			thirty("precise"), backUp + `DELETE FROM jobs;` + refill, `UPDATE plans SET price = 5; UPDATE jobs SET n = 0 WHERE id = 1001`}},
}

// perform lets a relay look after each step, or only after the last.
func (a *app) perform(steps []string, watched bool) {
	a.Helper()
	for _, step := range steps {
		a.exec(step)
		if watched {
			a.compare()
		}
	}
	a.compare()
	a.compare()
}

// The setting comes before the habit or after it, and the bill is the same. Until then, only what is in doubt waits.
func TestReinsertedDecidesTheBill(t *testing.T) {
	for name, h := range habits {
		for _, c := range []struct {
			choice, want   string
			first, watched bool
		}{
			{"adds", h.adds, false, true}, {"adds", h.adds, true, false},
			{"replaces", h.replaces, false, false}, {"replaces", h.replaces, true, true},
		} {
			t.Run(fmt.Sprintf("%s/%s/first=%t", name, c.choice, c.first), func(t *testing.T) {
				if c.first || name != "a rollup without a key" {
					pgtest.Long(t)
				}
				a := newApp(t, cmp.Or(h.tables, plain)+moments)
				entry := cmp.Or(h.entry, events)
				if !c.first {
					a.follow(entry)
					a.perform(h.steps, c.watched)
					a.bills(h.replaces + "!reinserted")
					a.advises(reinsertedRows, "`reinserted: adds`")
				}
				a.follow("reinserted: " + c.choice + ", " + entry)
				if c.first {
					a.perform(h.steps, c.watched)
				}
				a.bills(c.want)
				a.compare()
				a.bills(c.want)
			})
		}
	}
}

func TestOrdinaryTablesAreNeverAsked(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct {
		tables, entry, want string
		steps               []string
	}{
		"a second campaign, after retention has dropped a partition": {tables: partitioned, want: "a 6005", steps: []string{
			thirty("precise") + rows("day - interval '1 day'", "(-1, 5)"), `DROP TABLE low`, backUp + refill}},
		"a row doubles, after retention has dropped a partition": {tables: partitioned, want: "a 200", steps: []string{
			rows("precise", "(1, 100)"), `DROP TABLE low`, `UPDATE jobs SET n = 200`}},
		"a price is cut, and retention drops a partition": {tables: pricedParts, entry: priced, want: "a 150", steps: []string{
			rows("day", "(1, 10)"), `UPDATE plans SET price = 5; DROP TABLE low`, rows("day", "(2, 10)")}},
		"a tenant is cleared, and retention drops a partition": {tables: partitioned, want: "a 20", steps: []string{
			rows("day", "(1, 10)"), `UPDATE jobs SET account = NULL; DROP TABLE low`, rows("day", "(2, 10)")}},
		"a partition is rewritten, and then its rows go": {tables: partitioned, want: "a 60", steps: []string{
			rows("day", "(1, 10)"), `VACUUM FULL high`, rows("day", "(2, 20)"), rows("day", "(3, 30)"), `DROP TABLE high`}},
		"a table only grows": {want: "a 6000", steps: []string{thirty("precise"), backUp + refill}},
		"old days are removed in batches": {want: "a 40", steps: []string{
			rows("day - interval '1 day'", "(1, 10)"), rows("day - interval '1 day'", "(2, 10)"), rows("day", "(3, 10)"),
			`DELETE FROM jobs WHERE id = 1`, `DELETE FROM jobs WHERE id = 2`, rows("day", "(4, 10)")}},
		"two equal devices and retention": {want: "a 6000", steps: []string{
			thirty("coarse"), backUp + refill, `DELETE FROM jobs WHERE at < now() - interval '200 min'`}},
		"each row is deleted in its own transaction": {want: "a 20", steps: []string{
			rows("precise", "(1, 10)") + `DELETE FROM jobs`, `INSERT INTO jobs VALUES (2, 10); DELETE FROM jobs`}},
		"a row grows after another was deleted": {want: "a 50", steps: []string{
			rows("day", "(1, 10), (2, 20)"), `DELETE FROM jobs WHERE id = 1`, `UPDATE jobs SET n = 40`}},
		"a counter grows after another was deleted": {entry: dailyCounters, want: "a 50", steps: []string{
			rows("day", "(1, 10), (2, 20)"), `DELETE FROM jobs WHERE id = 1`, `UPDATE jobs SET n = 40`}},
		"a refunded row is deleted": {want: "a 20", steps: []string{
			rows("day", "(1, 10)"), `UPDATE jobs SET ok = false`, `DELETE FROM jobs`, rows("day", "(2, 20)")}},
		"another tenant has the time": {want: "a 10, b 10", steps: []string{
			rows("day", "(1, 10)"), backUp + `DELETE FROM jobs; INSERT INTO jobs SELECT 2, n, 'b', at FROM backup`}},
		"a data migration restores a row": {want: "a 30", steps: []string{
			rows("day", "(1, 10)"), `DELETE FROM jobs`, `SET LOCAL weir.moving = on;` + rows("day", "(1, 10)"), `UPDATE jobs SET n = 30`}},
	} {
		for _, watched := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", watched), func(t *testing.T) {
				a := newApp(t, cmp.Or(c.tables, plain)+moments)
				a.follow(cmp.Or(c.entry, events))
				a.perform(c.steps, watched)
				a.reports("")
				a.bills(c.want)
			})
		}
	}
}

func TestNewCounterNeedsAKeyOrTheSetting(t *testing.T) {
	a := newApp(t, noKey+moments)
	a.set(dailyCounters)
	if _, err := a.settings.Apply(t.Context(), a.owner, true, time.Second); err == nil || !strings.Contains(err.Error(), "reinserted: replaces") {
		t.Fatal(err)
	}
	a.follow("reinserted: replaces, " + dailyCounters)
	a.perform(totals("day", `DELETE FROM jobs;`, 100, 250, 250), false)
	a.perform(totals("day", `TRUNCATE jobs;`, 400), false)
	a.bills("a 400")

	a.follow(dailyCounters) // as a table that an earlier release has followed
	a.perform(totals("day", `DELETE FROM jobs;`, 450), false)
	a.bills("a 450 !reinserted")
}

func TestCounterWithAKeyFollowsTheSetting(t *testing.T) {
	pgtest.Long(t)
	for choice, want := range map[string]string{"adds": "a 110", "replaces": "a 100"} {
		t.Run(choice, func(t *testing.T) {
			a := newApp(t, plain+moments)
			a.follow("reinserted: " + choice + ", " + dailyCounters)
			a.perform(totals("day", `DELETE FROM jobs;`, 100, 10), true)
			a.bills(want)
		})
	}
}

// Another job may have billed the rows that exist at set-up.
func TestRowsFromBeforeSetUpAreSavedAnew(t *testing.T) {
	pgtest.Long(t)
	const old = "precise - interval '3 days'"
	for name, c := range map[string]struct{ setting, moment, want string }{
		"a recent row is replaced":     {"reinserted: replaces, ", "precise", "a 20"},
		"a recent row is followed":     {"reinserted: adds, ", "precise", "a 220"},
		"a recent row has no setting":  {"", "precise", "a 20 !reinserted"},
		"an old row is replaced":       {"reinserted: replaces, ", old, ""},
		"an old row may be a backfill": {"reinserted: adds, ", old, "!old"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newApp(t, plain+moments+rows(c.moment, "(1, 100)"))
			a.follow(c.setting + events)
			a.perform([]string{`DELETE FROM jobs;` + rows(c.moment, "(2, 100)"), `DELETE FROM jobs;` + rows(c.moment, "(3, 120)")}, true)
			a.bills(c.want)
		})
	}
	t.Run("an old row replaces nothing", func(t *testing.T) {
		a := newApp(t, plain+moments+rows("precise", "(1, 100)"))
		a.follow("reinserted: replaces, " + events)
		a.perform([]string{rows(old, "(2, 100)"), `DELETE FROM jobs`}, true)
		a.bills("!old")
	})
	t.Run("the rows keep their ids", func(t *testing.T) {
		save := `DELETE FROM jobs;` + rows("precise", "(1, 100)") + rows(old, "(2, 100)")
		a := newApp(t, plain+moments+save)
		a.follow("reinserted: replaces, " + events)
		a.perform([]string{save, save, `UPDATE jobs SET n = 130 WHERE id = 1`}, true)
		a.bills("a 30")
	})
}

func TestReplacedRowKeepsItsDimensions(t *testing.T) {
	a := newApp(t, plain+moments)
	a.follow(`reinserted: replaces, dimensions: "jsonb_build_object('size', id % 2)", ` + events)
	a.perform([]string{rows("day", "(1, 100), (2, 50)"), `DELETE FROM jobs;` + rows("day", "(4, 50)")}, true)
	a.is(`SELECT sum(value)::text FROM weir.usage GROUP BY dimensions ORDER BY dimensions`, "50, 100")
}

// An invoice may be made at any moment, so no pass counts a row before weir knows what it replaces.
func TestUsageInDoubtIsNotCounted(t *testing.T) {
	const counted = `SELECT coalesce(sum(total), 0)::text FROM weir.windows WHERE tenant_key = 'a'`
	for name, c := range map[string]struct {
		setting, again, atOnce, judged string
	}{
		"replaces":    {"reinserted: replaces, ", `DELETE FROM jobs;` + rows("precise", "(2, 120)"), "100", "120"},
		"no setting":  {"", rows("precise", "(2, 120)") + `DELETE FROM jobs WHERE id = 1`, "100", "120"},
		"adds":        {"reinserted: adds, ", `DELETE FROM jobs;` + rows("precise", "(2, 120)"), "220", "220"},
		"another row": {"", `DELETE FROM jobs;` + rows("coarse", "(2, 120)"), "220", "220"},
		"truncated":   {"", `TRUNCATE jobs;` + rows("precise", "(2, 120)"), "100", "120"},
		"a partition": {"", `TRUNCATE high;` + rows("precise", "(2, 120)"), "100", "120"},

		"the same row is deleted":   {"reinserted: adds, ", reinsert, "100", "100"},
		"the same row is truncated": {"reinserted: adds, ", `TRUNCATE jobs;` + rows("precise", "(1, 100)"), "100", "100"},
		"the same row is lost":      {"reinserted: adds, ", `TRUNCATE high;` + rows("precise", "(1, 100)"), "100", "100"},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "replaces" && name != "adds" {
				pgtest.Long(t)
			}
			a := newApp(t, partitioned+`CREATE TABLE moments AS SELECT s + '1 us' AS precise, s AS coarse FROM date_trunc('second', now() - interval '1 min') s`)
			a.follow(c.setting + events)
			a.exec(rows("precise", "(1, 100)"))
			a.cut("")
			a.exec(c.again)
			a.exec(`INSERT INTO jobs VALUES (-1, 5, 'b')`)
			a.cut("")
			a.is(counted, c.atOnce)
			if !strings.HasPrefix(c.again, "TRUNCATE") { // nobody knows yet whose rows a partition had
				a.is(`SELECT total::text FROM weir.windows WHERE tenant_key = 'b'`, "5")
			}
			a.cut("")
			a.is(counted, c.judged)
			a.is(`SELECT total::text FROM weir.windows WHERE tenant_key = 'b'`, "5")
		})
	}
}

func TestOriginalsAreDeletedDaysLater(t *testing.T) {
	pgtest.Long(t)
	for name, c := range map[string]struct{ moment, copiedAfter, want string }{
		"copies":                    {"precise", "2 hours", "a 3000 !reinserted"},
		"retention of two pages":    {"precise", "1 min", "a 6000"},
		"retention of late uploads": {"coarse", "2 hours", "a 6000"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newApp(t, plain+moments)
			a.follow(events)
			a.perform([]string{
				thirty(c.moment + " - interval '60 hours'"),
				`UPDATE weir.billed_rows SET billed_at = billed_at - interval '` + c.copiedAfter + `';` + backUp + refill,
				`UPDATE weir.billed_rows SET billed_at = billed_at - interval '2 days'`,
				`DELETE FROM jobs WHERE id < 1000`,
			}, true)
			a.bills(c.want)
		})
	}
}

// A subscription may be cancelled right after a flush.
func TestFlushWaitsForAReplacement(t *testing.T) {
	a := newApp(t, plain+moments)
	a.follow("reinserted: replaces, " + events)
	a.perform([]string{rows("precise", "(1, 100)")}, false)
	a.exec(`DELETE FROM jobs;` + rows("precise", "(2, 100)"))
	const awaited = `SELECT DISTINCT tenant_key FROM weir.waiting_changes('relay', all_tenants => true)`
	a.is(awaited, "a")
	a.upkeep()
	a.is(awaited, "")
	a.bills("a 100")
}

func TestUpgradeAsksAboutWhatWasTakenBack(t *testing.T) {
	pgtest.Long(t)
	a := followedAt(t, 130, plain+moments)
	a.perform([]string{
		thirty("precise") + rows("day", "(50, 7)") + rows("coarse", "(60, 1)"),
		backUp + `DELETE FROM jobs; INSERT INTO jobs SELECT id + 1000 * (id <= 30)::int, n, account, at FROM backup`,
	}, true)
	a.bills("a 3008")

	a.must(migrations.Up(t.Context(), a.db.URL()))
	a.follow(events)
	a.bills("a 3008 !reinserted")
	a.follow("reinserted: adds, " + events)
	a.compare()
	a.bills("a 6015")
	a.is(`SELECT count(*)::text FROM weir.repeated_usage`, "1")

	a.follow("reinserted: replaces, " + events)
	a.perform([]string{`DELETE FROM jobs WHERE id = 60;` + rows("coarse", "(61, 1)")}, false)
	a.bills("a 6015")
}

// A round time beside a key of its own is a time of day, so the row that returns is the same one.
func TestRestoredRowWithARoundTimeIsNotAdded(t *testing.T) {
	a := newApp(t, plain+moments)
	a.follow("reinserted: adds, " + events)
	row := rows(hour+" + '30 min'", "(1, 50)")
	a.perform([]string{row, `DELETE FROM jobs`, row}, true)
	a.is(billSQL, "a 50")
}
