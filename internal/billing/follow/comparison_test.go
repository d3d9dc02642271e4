package follow

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func (a *app) comparer() *Comparer { return &Comparer{DB: a.relay, Config: DefaultComparison()} }

// compare does what weir run --once does.
func (a *app) compare() {
	a.Helper()
	a.must((&Upkeep{DB: a.relay}).Once(a.Context()))
	a.must(a.comparer().Once(a.Context()))
	a.is(`SELECT failure FROM weir.comparisons WHERE failure IS NOT NULL`, "")
	a.is(`SELECT key FROM weir.compared_rows UNION ALL SELECT key FROM weir.row_differences`, "")
}

// unseen runs SQL that the triggers misread as no change. Unlike a gap, that leaves no trace in the catalog.
func (a *app) unseen(sql string) {
	a.Helper()
	a.exec(`ALTER TABLE jobs DISABLE TRIGGER USER;` + sql + `;
		DO $$ BEGIN
			EXECUTE (SELECT string_agg(format('ALTER TABLE jobs ENABLE ALWAYS TRIGGER %I', tgname), ';')
			           FROM pg_trigger WHERE tgrelid = 'jobs'::regclass);
		END $$`)
}

// decide bills or dismisses all that waits for a reason.
func (a *app) decide(reason string, bill bool) {
	a.Helper()
	_, err := a.session.Exec(a.Context(), `SELECT weir.settle_waiting('jobs', $1, 'infinity', $2)`, reason, bill)
	a.must(err)
}

// reports checks the cases of all problems, including those of the comparison.
func (a *app) reports(want string) {
	a.Helper()
	waiting, err := a.settings.Problems(a.Context(), a.relay)
	a.must(err)
	found, err := ComparisonProblems(a.Context(), a.relay, DefaultComparison())
	a.must(err)
	var got []string
	for _, p := range slices.Concat(waiting, found) {
		got = append(got, p.Name())
	}
	if strings.Join(slices.Compact(got), " ") != want {
		a.Fatalf("got the problems %+v and %+v, want %q", waiting, found, want)
	}
}

const (
	rateTables = plain + `ALTER TABLE jobs ADD model text DEFAULT 'old', ADD cached int, ADD body jsonb;
		CREATE TABLE rates AS SELECT 'old' AS name, 3 AS rate;`
	rateLookup = `(SELECT rate FROM public.rates WHERE name = jobs.model)`
	byRate     = `tenant: account, at: at, where: ok, meters: {sum: {value: n * ` + rateLookup + `}}`
	bySize     = `tenant: account, at: at, until: ended, where: ok, meters: {time_weighted: {value: ` + rateLookup + `}}`
	byTotal    = `tenant: account, at: at, where: ok, meters: {sum: {value: total}}`

	fourJobs = `INSERT INTO jobs SELECT i, 100, 'a', now() - i * interval '1 min' FROM generate_series(1, 4) i`
	// reinsert moves rows as pg_partman does.
	reinsert = `CREATE TEMP TABLE moved ON COMMIT DROP AS TABLE jobs; DELETE FROM jobs; INSERT INTO jobs TABLE moved`
	rebuild  = `ALTER TABLE jobs RENAME TO was; CREATE TABLE jobs (LIKE was INCLUDING ALL)`
	upgrade  = `UPDATE weir.followed_meters SET upgraded_at = now()`
	// seenYesterday lets a day pass since the comparison saw a new size.
	seenYesterday = `UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('at', now() - interval '24h')`
	// admittedYesterday does the same for a running row that a lookup has admitted.
	admittedYesterday = `UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('began', now() - interval '24h')`
)

// correcting returns a trigger of the application's that updates each new row, once for each assignment.
func correcting(assignments ...string) string {
	var body strings.Builder
	for _, assignment := range assignments {
		body.WriteString(`UPDATE jobs SET ` + assignment + ` WHERE id = NEW.id;`)
	}
	return `CREATE FUNCTION correct() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN ` + body.String() + ` RETURN NULL; END$$;
		CREATE TRIGGER correct AFTER INSERT ON jobs FOR EACH ROW EXECUTE FUNCTION correct()`
}

func sumOf(value string) string {
	return `tenant: account, at: at, where: ok, meters: {sum: {value: "` + value + `"}}`
}

// A relay compares the table after each line. The bill and the problems follow the arrow, as in TestRules.
var comparisonStories = map[string]struct{ tables, entry, lines string }{
	"rows leave the default partition": {tables: partitioned + `CREATE TABLE rest PARTITION OF jobs DEFAULT`, lines: `
		INSERT INTO jobs SELECT i * 400000, 1000 FROM generate_series(1, 6) i → a 6000
		CREATE TEMP TABLE t AS TABLE rest; DELETE FROM rest; ` +
		`CREATE TABLE next PARTITION OF jobs FOR VALUES FROM (1000000) TO (MAXVALUE); INSERT INTO next TABLE t → a 6000 !taken_back
		rebill jobs:1200000 → a 7000 !taken_back
		rebill → a 10000`},
	"rows change before and after they are moved": {tables: plain + chats,
		entry: strings.Replace(lookup, "meters: {", "meters: {count: {}, ", 1), lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10); UPDATE jobs SET n = 60 WHERE id = 1 → b count 2, b 70
		` + reinsert + `; DROP TABLE moved; ` + reinsert + ` → b count 2, b 70 !taken_back
		` + reinsert + `; UPDATE jobs SET n = n + 1 → b count 2, b 72 !taken_back
		UPDATE jobs SET ok = false → !taken_back`},
	"many old rows are moved": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 1000), 1, 'a', now() - interval '4d' → !old
		bill old → a 1000
		` + reinsert + ` → a 1000 !taken_back
		rebill jobs:1 → a 1001 !taken_back`},
	"a data migration, and then other settings": {lines: `
		INSERT INTO jobs VALUES (1, 0); ALTER TABLE jobs ADD total int →
		SET LOCAL weir.moving = on; UPDATE jobs SET n = 5, total = 5; INSERT INTO jobs (id, total) VALUES (2, 7) →
		follow ` + byTotal + ` →`},
	"a data migration changes a running row": {entry: spans, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '10h') → a 10
		SET LOCAL weir.moving = on; UPDATE jobs SET n = 1000 → a 10
		DELETE FROM jobs → a 10`},
	"a rate comes and the row rises before a relay looks": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs (id, model) VALUES (1, 'new'), (2, 'old') →
		UPDATE jobs SET n = 10; INSERT INTO rates VALUES ('new', 5); UPDATE jobs SET n = 11; UPDATE rates SET rate = 5 → a 38 !missed
		bill missed → a 88`},
	"a moved row has another tenant": {lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		WITH t AS (DELETE FROM jobs RETURNING *) INSERT INTO jobs SELECT id, n, 'b', at FROM t → a 100, b 100 !missed
		bill missed → a 100`},
	"rows with a price are moved": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs SELECT generate_series(1, 5), 10 → a 150
		` + reinsert + ` → a 150 !taken_back`},
	"rows with a price are moved one by one": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs VALUES (1, 100) → a 300
		` + reinsert + ` → a 300 !taken_back
		` + reinsert + `; UPDATE rates SET rate = 4 → a 300 !taken_back
		UPDATE rates SET rate = 1 → a 300 !taken_back
		UPDATE jobs SET n = 50; UPDATE rates SET rate = 3 → a 150 !taken_back
		` + reinsert + `; DROP TABLE moved; ` + reinsert + ` → a 150 !taken_back
		UPDATE jobs SET ok = false → !taken_back`},
	"a row with a plan is moved": {tables: plans, entry: ifPaid + `meters: {count: {}, sum: {value: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 100) → a count 1, a 100
		` + reinsert + ` → a count 1, a 100 !taken_back
		rebill → a count 2, a 200`},
	"a row with a price returns with another quantity": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs VALUES (1, 100) → a 300
		WITH t AS (DELETE FROM jobs RETURNING *) INSERT INTO jobs SELECT id, 120, account, at FROM t → a 360 !reinserted
		SELECT → a 360 !reinserted
		dismiss reinserted → a 360
		UPDATE rates SET rate = 1 → a 360`},
	"the application's trigger doubles a new row": {entry: byRate, tables: rateTables + `
		CREATE FUNCTION twice() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN UPDATE jobs SET n = n * 2; RETURN NULL; END';
		CREATE TRIGGER a AFTER INSERT ON jobs FOR EACH ROW EXECUTE FUNCTION twice()`, lines: `
		INSERT INTO jobs VALUES (1, 100); UPDATE rates SET rate = 1 → a 600`},
	"a row doubles and its price halves": {tables: plans, entry: priced, lines: `
		INSERT INTO jobs VALUES (1, 100); UPDATE jobs SET n = 200; UPDATE plans SET price = 1 → a 400`},
	"six rows double and their price halves": {tables: plans, entry: priced, lines: `
		INSERT INTO jobs SELECT generate_series(1, 6), 1; UPDATE jobs SET n = 2 → a 24
		UPDATE plans SET price = 1 → a 24`},
	"six rows double and new settings halve their price": {entry: sumOf("2 * n"), lines: `
		INSERT INTO jobs SELECT generate_series(1, 6), 1; UPDATE jobs SET n = 2 → a 24
		follow ` + sumOf("n") + ` → a 24`},
	"the application's trigger corrects a new row": {entry: byRate, tables: rateTables + correcting(`n = n / 10`), lines: `
		INSERT INTO jobs VALUES (1, 100) → a 30
		INSERT INTO jobs VALUES (2, 100), (3, 10); UPDATE rates SET rate = 5 → a 63
		UPDATE jobs SET ok = false →`},
	"the application's trigger raises, lowers and moves a new row": {entry: byRate,
		tables: rateTables + correcting(`n = n + 20`, `n = 50`, `account = 'b'`), lines: `
		INSERT INTO jobs VALUES (1, 100) → b 150
		UPDATE jobs SET ok = false →`},
	"the application's trigger corrects a row with a parent": {entry: lookup, tables: plain + chats + `;` + correcting(`n = n / 10`), lines: `
		INSERT INTO jobs VALUES (1, 100) → b 10`},
	"the application's trigger corrects a row that has ended": {entry: spans, tables: plain + correcting(`n = n / 10`), lines: `
		INSERT INTO jobs VALUES (1, 100, 'a', now() - interval '10h', now() - interval '5h') → a 50
		INSERT INTO jobs VALUES (2, 10, 'b', now() - interval '10h') → a 50, b 10
		DELETE FROM jobs → a 50, b 10`},
	"a row with a price falls and is moved before a relay looks": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs VALUES (1, 100); UPDATE jobs SET n = 50; ` + reinsert + ` → a 150 !taken_back`},
	"corrections keep their dimensions": {entry: events + `, dimensions: "jsonb_build_object('size', id)"`, lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10) → a 110
		` + reinsert + ` → a 110 !taken_back
		unseen UPDATE jobs SET n = 50 → a 110 !missed taken_back
		bill missed → a 100 !taken_back
		SELECT 1 / (sum(value) = 50)::int FROM weir.usage GROUP BY dimensions → a 100 !taken_back`},
	"ids restart": {lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		TRUNCATE jobs; INSERT INTO jobs VALUES (1, 100) → a 200`},
	"a rebuild with new ids": {lines: `
		` + fourJobs + ` → a 400
		` + rebuild + `; INSERT INTO jobs SELECT id + 500, n, account, at FROM was → a 400 !unrecorded
		follow → a 400
		UPDATE jobs SET ok = id <> 501 → a 300`},
	"a rebuild renumbers, changes and adds rows": {lines: `
		INSERT INTO jobs SELECT i, 10 * i, 'a', now() - i / 3 * interval '1 min' FROM generate_series(1, 4) i → a 100
		` + rebuild + `; INSERT INTO jobs SELECT id + 1, n, account, at FROM was → a 100 !unrecorded
		INSERT INTO jobs VALUES (1, 7, 'b'); UPDATE jobs SET n = 45 WHERE n = 40 → a 100 !unrecorded
		follow → a 100 !missed
		bill missed → a 105, b 7`},
	"a refill with new ids": {lines: `
		` + fourJobs + ` → a 400
		INSERT INTO jobs SELECT id + 500, n, account, at FROM jobs; DELETE FROM jobs WHERE id < 500 → a 400 !reinserted
		SELECT → a 400 !reinserted
		UPDATE jobs SET ok = id <> 501 → a 300 !reinserted
		follow reinserted: adds, ` + events + ` → a 700
		SELECT → a 700`},
	"columns get other types": {lines: `
		` + fourJobs + ` → a 400
		ALTER TABLE jobs ALTER at TYPE timestamptz(0) → a 400
		ALTER TABLE jobs ALTER id TYPE bigint → a 400`},
	"another unit": {lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		ALTER TABLE jobs ALTER n TYPE int USING n / 10 → a 100 !missed
		follow tenant: account, at: at, where: ok, meters: {sum: {value: n * 10}} → a 100`},
	"a late rate": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs (id, n, model, at) VALUES (1, 300, 'old', now()), (2, 200, 'new', now() - interval '2d') → a 900 !unpriced
		INSERT INTO rates VALUES ('new', 50) → a 900 !missed
		UPDATE rates SET rate = 5 → a 900 !missed
		UPDATE rates SET rate = 7 → a 900 !missed
		bill missed → a 1900`},
	"a rate comes after usage.keep": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs (id, n, model) VALUES (1, 300, 'old'), (2, 200, 'new') → a 900 !unpriced
		trim → a 900 !unpriced
		INSERT INTO rates VALUES ('new', 5) → a 900 !missed
		bill missed → a 1900`},
	"a row is refunded while it is offered": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs (id, n, model) VALUES (1, 1, 'new'), (2, 200, 'new') → !unpriced
		INSERT INTO rates VALUES ('new', 5) → !missed
		UPDATE jobs SET ok = id = 1 → !missed
		bill missed → a 5`},
	"a model turns out to be free": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs (id, n, model) VALUES (1, 1, 'new') → !unpriced
		INSERT INTO rates VALUES ('new', 0) →
		UPDATE rates SET rate = 5 →`},
	"streams fail": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs SELECT i, CASE WHEN i % 4 > 0 THEN 1 END, 'a', now() - i * interval '1s' FROM generate_series(0, 99) i → a 225
		INSERT INTO jobs SELECT generate_series(100, 120) → a 225
		DELETE FROM rates → a 225`},
	"a late rate for a quantity in a document": {tables: rateTables,
		entry: `tenant: account, at: at, meters: {sum: {value: "((body ->> 'n')::int + coalesce(cached, 0)) * ` + rateLookup + `"}}`, lines: `
		INSERT INTO jobs (id, body, model) VALUES (1, '{"n": 1}', 'old'), (2, '{}', 'old'), (3, '{"n": 2}', 'new') → a 3 !unpriced
		INSERT INTO rates VALUES ('new', 5) → a 3 !missed
		bill missed → a 13`},
	"the quantity moves to another column": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10); ALTER TABLE jobs ADD total int → a 110
		INSERT INTO jobs (id, total) SELECT generate_series(3, 6), 100 → a 110 !stopped
		follow ` + byTotal + ` → a 110 !missed
		bill missed → a 510
		UPDATE jobs SET total = n WHERE id < 3 → a 510
		UPDATE jobs SET ok = id <> 3 → a 410`},
	"most writers leave the column at 0": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 30), 1, 'a', now() - interval '2d' → a 30
		INSERT INTO jobs SELECT i, (i % 10 = 0)::int, 'a', now() - i * interval '10 min' FROM generate_series(31, 60) i → a 33 !stopped`},
	"the quantity moves to a backfilled column": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10); ALTER TABLE jobs ADD total int; UPDATE jobs SET total = n → a 110
		INSERT INTO jobs (id, n, total) SELECT generate_series(3, 6), 0, 100 → a 110 !stopped`},
	"refunds, cache hits and queued jobs": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 30), 1, 'a', now() - interval '2d' → a 30
		INSERT INTO jobs SELECT i, 1, 'a', now() - i * interval '10 min' FROM generate_series(31, 70) i → a 70
		UPDATE jobs SET n = 0 WHERE id > 30 → a 30 !lowered
		dismiss lowered → a 30
		INSERT INTO jobs SELECT generate_series(101, 150), 0, 'a', now() - interval '4h' → a 30
		DELETE FROM jobs WHERE id > 100; INSERT INTO jobs SELECT generate_series(201, 250) → a 30
		UPDATE jobs SET at = at - interval '4h' WHERE id > 200 → a 30 !stopped`},
	"a part of the quantity moves": {tables: rateTables, entry: sumOf("n + cached"), lines: `
		INSERT INTO jobs (id, n, cached) VALUES (1, 399, 1); ALTER TABLE jobs ADD total int DEFAULT 0 → a 400
		INSERT INTO jobs (id, n, cached, total) SELECT generate_series(2, 41), 0, 1, 100 → a 440
		follow ` + sumOf("total + cached") + ` → a 440 !missed
		SELECT → a 440 !missed
		bill missed → a 4440
		UPDATE jobs SET ok = id <> 2 → a 4339`},
	"a quantity with a price moves": {tables: rateTables, entry: byRate, lines: `
		INSERT INTO jobs (id, n, cached) VALUES (1, 10, NULL), (2, 0, 100) → a 30
		follow ` + sumOf("cached * "+rateLookup) + ` → a 30 !missed
		bill missed → a 330`},
	"the settings get new prices": {tables: rateTables + `ALTER TABLE jobs ADD total int`, entry: sumOf("n + cached"), lines: `
		INSERT INTO jobs (id, n, cached, total) VALUES (1, 100, 0, 100), (2, 10, 1, 10) → a 111
		follow ` + sumOf("2 * n + cached") + ` → a 111
		follow ` + sumOf("3 * total + cached") + ` → a 111
		follow ` + sumOf("3 * total + cached + n") + ` → a 111`},
	"a new time": {lines: `
		INSERT INTO jobs VALUES (1, 100, 'a', now(), now() + '1 ms') → a 100
		follow tenant: account, at: ended, meters: {sum: {value: n}} → a 100`},
	"unseen changes": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10) → a 110
		unseen INSERT INTO jobs VALUES (3, 7, 'b'); UPDATE jobs SET ok = id > 1 → a 110 !missed
		bill missed → a 10, b 7
		unseen UPDATE jobs SET n = 50 WHERE id = 2 → a 10, b 7 !missed
		dismiss missed → a 10, b 7`},
	"a failing row stops no other": {entry: `tenant: account, at: at, meters: {sum: {value: 100 / n}}`, lines: `
		unseen INSERT INTO jobs VALUES (1, 1), (2, 0), (3, 2) → !missed
		bill missed → a 150`},
	"a dismissed row gets a tenant": {tables: plain + chats, entry: lookup, lines: `
		INSERT INTO jobs VALUES (1, 5, 'z') → !invalid
		dismiss invalid →
		INSERT INTO chats VALUES ('z', 'c') →`},
	"differences from before the upgrade": {lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		` + reinsert + `; DELETE FROM weir.deleted_rows; UPDATE weir.followed_meters SET upgraded_at = clock_timestamp() → a 200 !before_upgrade
		dismiss before_upgrade → a 200`},
	"rows from before the upgrade are moved after it": {lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		` + upgrade + ` → a 100
		` + reinsert + ` → a 100 !taken_back`},
	"counters are taken for events": {tables: plain + `INSERT INTO jobs VALUES (1, 1)`, lines: `
		UPDATE jobs SET n = n + 1 →
		UPDATE jobs SET n = n + 1 →
		UPDATE jobs SET n = n + 1 → !changing
		follow ` + counters + ` →`},
	"a running row's parent shrinks": {tables: rateTables + `UPDATE rates SET rate = 8`, entry: bySize, lines: `
		INSERT INTO jobs (id, at) VALUES (1, now() - interval '48h') → a 384
		UPDATE rates SET rate = 2 → a 384 !resized
		` + seenYesterday + ` → a 384 !resized
		bill resized → a 240
		UPDATE jobs SET ended = now() - interval '10h' → a 220
		UPDATE jobs SET ok = false →`},
	"resized rows end before a person decides": {tables: rateTables + `UPDATE rates SET rate = 8`, entry: bySize, lines: `
		INSERT INTO jobs (id, account, at) SELECT i, chr(96 + i), now() - interval '48h' FROM generate_series(1, 3) i → a 384, b 384, c 384
		UPDATE rates SET rate = 2 → a 384, b 384, c 384 !resized
		` + seenYesterday + `; UPDATE rates SET rate = 4 → a 384, b 384, c 384 !resized
		UPDATE jobs SET ended = now(), ok = id = 1 WHERE id <> 2; DELETE FROM jobs WHERE id = 2 → a 384, b 384 !resized
		bill resized → a 240, b 240`},
	"a new size is dismissed": {tables: rateTables, entry: bySize, lines: `
		INSERT INTO jobs (id, at) VALUES (1, now() - interval '10h'); UPDATE rates SET rate = 5 → a 30 !resized
		dismiss resized → a 30
		UPDATE rates SET rate = 0 → a 30 !resized
		bill resized → a 30
		UPDATE rates SET rate = 5 → a 30 !resized
		bill resized → a 30
		DELETE FROM jobs → a 30`},
	"a running row's rate comes late": {tables: rateTables, entry: bySize, lines: `
		INSERT INTO jobs (id, at, model) VALUES (1, now() - interval '10h', 'new') → !unpriced
		INSERT INTO rates VALUES ('new', 5) → !missed
		bill missed → a 50
		DELETE FROM jobs → a 50`},
	"running rows change while they are offered": {tables: rateTables, entry: bySize, lines: `
		INSERT INTO jobs (id, account, at, model) SELECT i, chr(96 + i), now() - interval '10h', 'new' FROM generate_series(1, 3) i → !unpriced
		INSERT INTO rates VALUES ('new', 5) → !missed
		UPDATE rates SET rate = 9; UPDATE jobs SET ended = at + '4h' WHERE id = 1 → !missed
		UPDATE jobs SET at = now() - interval '1h', ended = NULL WHERE id = 1 → !missed
		UPDATE rates SET rate = 7 WHERE name = 'old'; UPDATE jobs SET model = 'old', id = 4 WHERE id = 2 → !missed
		UPDATE jobs SET ended = now(), ok = id = 4 WHERE id > 1; DELETE FROM jobs → !missed
		bill missed → a 25, b 50`},
	"a running row's plan changes": {tables: plans, entry: ifPaid + `until: ended, meters: {time_weighted: {value: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '10h'); UPDATE plans SET paid = false → a 10
		INSERT INTO jobs VALUES (2, 1, 'a', now() - interval '10h'); UPDATE plans SET paid = true → a 10 !missed
		bill missed → a 10
		DELETE FROM jobs → a 10`},
	"a lookup admits running rows": {tables: plans + `UPDATE plans SET paid = false`,
		entry: ifPaid + `until: ended, meters: {time_weighted: {value: n}}`, lines: `
		INSERT INTO jobs (id, n, account, at) SELECT i, 1, chr(96 + i), now() - interval '100h' FROM generate_series(1, 3) i →
		UPDATE plans SET paid = true → !missed
		` + admittedYesterday + ` → !missed
		UPDATE jobs SET ended = now() - interval '4h' WHERE id = 2; UPDATE jobs SET ok = false WHERE id = 3 → !missed
		bill missed → a 24, b 20
		DELETE FROM jobs → a 24, b 20`},
	"an admitted running row is dismissed": {tables: plans + `UPDATE plans SET paid = false`,
		entry: ifPaid + `until: ended, meters: {time_weighted: {value: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '10h'); UPDATE plans SET paid = true → !missed
		dismiss missed →`},
	"an offered row is gone": {entry: spans, lines: `
		unseen INSERT INTO jobs VALUES (1, 1) → !missed
		unseen DELETE FROM jobs →`},
	"a running row ends unseen": {entry: spans, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '10h') → a 10
		unseen UPDATE jobs SET ended = at + '4h' → a 10 !resized
		bill resized → a 4`},
}

func TestComparison(t *testing.T) {
	pgtest.Long(t)
	for name, story := range comparisonStories {
		t.Run(name, func(t *testing.T) {
			a := newApp(t, cmp.Or(story.tables, plain))
			entry := cmp.Or(story.entry, events)
			a.follow(entry)
			for line := range strings.Lines(strings.TrimSpace(story.lines)) {
				step, want, _ := strings.Cut(strings.TrimSpace(line), " →")
				t.Log(step)
				switch verb, rest, _ := strings.Cut(step, " "); verb {
				case "follow":
					entry = cmp.Or(rest, entry)
					a.follow(entry)
				case "trim":
					a.trim()
				case "unseen":
					a.unseen(rest)
				case "bill", "dismiss":
					a.decide(rest, verb == "bill")
				case "rebill":
					_, err := RepeatFilter{Source: "jobs", Key: rest}.Rebill(t.Context(), a.owner, time.Now())
					a.must(err)
				default:
					a.exec(step)
				}
				a.compare()
				bill, problems, _ := strings.Cut(want, "!")
				a.reports(problems)
				a.is(billSQL, strings.TrimSpace(bill))
			}
			a.is(`SELECT key FROM weir.usage WHERE meter = 'time_weighted' GROUP BY key HAVING min(value) > 0`, "")
		})
	}
}
