package count

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// clockSQL gives a database a clock that the test sets: clock.now() comes before pg_catalog.now() in the search path.
const clockSQL = `
CREATE SCHEMA clock;
CREATE TABLE clock.time AS SELECT timestamptz '2026-03-10Z' AS at;
CREATE FUNCTION clock.now() RETURNS timestamptz LANGUAGE sql STABLE AS 'SELECT at FROM clock.time';
ALTER FUNCTION weir.note_level SET search_path = clock, pg_catalog;
ALTER FUNCTION weir.period_total SET search_path = clock, pg_catalog;
CREATE FUNCTION clock.real() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.written_at := pg_catalog.now(); RETURN NEW; END';
CREATE TRIGGER real BEFORE UPDATE ON weir.cursors FOR EACH ROW EXECUTE FUNCTION clock.real(); -- or the database seems a copy
ALTER FUNCTION weir.note_gauges SET search_path = clock, pg_catalog;
ALTER TABLE weir.thresholds ALTER since SET DEFAULT clock.now();
ALTER TABLE weir.flushes ALTER asked_at SET DEFAULT clock.now();
ALTER TABLE weir.accruals ALTER trimmed_at SET DEFAULT clock.now();
INSERT INTO weir.meters (meter, aggregate, mode, dimensions) VALUES ('gb', 'time_weighted', 'test', '{region}')`

// clocked returns a relay's connections to a new database with that clock.
func clocked(t testing.TB) *pgxpool.Pool {
	db := pgtest.Migrated(t)
	db.Exec(t, clockSQL)
	config := db.Pool().Config()
	session := config.ConnConfig.RuntimeParams
	maps.Copy(session, machine.SessionParameters())
	session["search_path"], session["TimeZone"] = "clock, pg_catalog, public", "UTC"
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// scales are databases with the time-weighted meter gb, and one clock. Steps act on the current one.
type scales struct {
	*testing.T
	dbs map[string]*pgxpool.Pool
	all []databases.Listed
	db  *pgxpool.Pool

	answers func() store.Answers
}

// keysAdd is same_key: adds for the meter gb.
func keysAdd() store.Answers { return store.Answers{SameKey: map[string]string{"gb": store.KeyAdds}} }

func newScales(t *testing.T, labels ...string) *scales {
	s := &scales{T: t, dbs: map[string]*pgxpool.Pool{}}
	if len(labels) == 0 {
		labels = []string{""}
	}
	for _, label := range labels {
		s.dbs[label] = clocked(t)
		s.all = append(s.all, databases.Listed{Label: label, DB: s.dbs[label]})
	}
	s.db = s.dbs[labels[0]]
	return s
}

func (s *scales) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scales) exec(sql string, args ...any) {
	s.Helper()
	_, err := s.db.Exec(s.Context(), sql, args...)
	s.must(err)
}

// moment reads a time of 2026 such as 04-01T10:20, or one of March 10 such as 10:20.
func moment(text string) string {
	if !strings.Contains(text, "T") {
		text = "03-10T" + text
	}
	return "2026-" + text + "Z"
}

func (s *scales) set(now any) {
	for _, db := range s.dbs {
		_, err := db.Exec(s.Context(), `UPDATE clock.time SET at = $1`, now)
		s.must(err)
	}
}

// count has all databases count, as relays would.
func (s *scales) count() {
	s.Helper()
	for round := range min(len(s.all), 2) {
		if round > 0 {
			s.must(databases.Check(s.Context(), s.all, time.Minute))
		}
		for _, d := range s.all {
			sources, err := store.ReadSources(s.Context(), d.DB)
			s.must(err)
			for _, source := range sources {
				cutAll(s.T, &pass.Cutter{DB: d.DB, Label: d.Label, Source: source, Answers: s.answers})
			}
			divided, err := divide.Divider{DB: d.DB, Label: d.Label}.Run(s.Context())
			s.must(err)
			if divided {
				cutAll(s.T, &pass.Cutter{DB: d.DB, Label: d.Label, Answers: s.answers})
			}
		}
	}
}

func (s *scales) move(from, to string) {
	s.Helper()
	h, err := databases.Move{Tenant: "t", From: databases.Listed{Label: from, DB: s.dbs[from]}, To: databases.Listed{Label: to, DB: s.dbs[to]}, All: s.all}.Plan(s.Context())
	s.must(err)
	s.must(pgx.BeginFunc(s.Context(), s.dbs[from], func(tx pgx.Tx) error { return h.Leave(s.Context(), tx) }))
	s.must(h.Carry(s.Context()))
}

// levelItemsSQL lists the items that it hasn't listed before, and then why windows are held.
const levelItemsSQL = `
WITH listed AS (INSERT INTO clock.listed SELECT id FROM weir.outbox ON CONFLICT DO NOTHING RETURNING id)
SELECT concat_ws(' ', string_agg(concat(nullif(payload ->> 'customer', 't') || ':', payload #>> '{dimensions,region}' || ':', payload ->> 'value', '@',
                                        regexp_replace(payload ->> 'timestamp', '^2026-(03-10T)?|(:00)?Z$', '', 'g')), ' '
                                 ORDER BY payload ->> 'timestamp', payload ->> 'dimensions', id),
                 (SELECT string_agg(DISTINCT held, ' ') FROM weir.windows))
  FROM weir.outbox JOIN listed USING (id)
 WHERE subject_kind = 'window'`

func (s *scales) misweighed() (series int64) {
	s.Helper()
	for _, d := range s.all {
		audits, err := report.ReadAudit(s.Context(), d.DB)
		s.must(err)
		for _, a := range audits {
			if series += a.Misweighed; a.Drift() != (a.Misweighed > 0) {
				s.Errorf("audit: %+v", a)
			}
		}
	}
	return series
}

// play runs steps; any other is SQL.
//
//	level AT VALUE [KEY [REGION]]   records a level of the tenant t
//	TIME = ITEMS                    sets the clock, counts, and expects new items as VALUE@TIMESTAMP
//	TIME                            sets the clock and counts
//	total VALUE [BEFORE]            expects the sum of all items, or of those before a time
func (s *scales) play(steps ...string) {
	s.Helper()
	for _, db := range s.dbs {
		_, err := db.Exec(s.Context(), `CREATE TABLE IF NOT EXISTS clock.listed (id bigint PRIMARY KEY)`)
		s.must(err)
	}
	for i, step := range steps {
		expect := func(want []string, got ...string) {
			s.Helper()
			if got := strings.Join(strings.Fields(strings.Join(got, " ")), " "); got != strings.Join(want, " ") {
				s.Fatalf("step %d, %s: got %s", i, step, got)
			}
		}
		switch w := strings.Fields(step); {
		case w[0] == "level":
			w = append(w, "", "")
			s.exec(`INSERT INTO weir.usage (tenant_key, meter, at, value, key, dimensions)
			        VALUES ('t', 'gb', $1, $2::text::numeric, nullif($3, ''), jsonb_strip_nulls(jsonb_build_object('region', nullif($4, ''))))`, moment(w[1]), w[2], w[3], w[4])
		case w[0][0] <= '9':
			s.set(moment(w[0]))
			s.count()
			var items []string
			for _, d := range s.all {
				items = append(items, text(s.T, s.dbs[d.Label], levelItemsSQL))
			}
			if len(w) > 1 {
				expect(w[2:], items...)
			}
		case w[0] == "total":
			var sums []string
			before := moment(append(w, "12-31T00:00")[2])
			for _, db := range s.dbs {
				sums = append(sums, text(s.T, db, `SELECT coalesce(sum((payload ->> 'value')::numeric), 0)::text FROM weir.outbox
				                                    WHERE (payload ->> 'timestamp')::timestamptz < $1`, before))
			}
			expect(w[1:2], text(s.T, s.db, `SELECT trim_scale(sum(n::numeric))::text FROM unnest($1::text[]) n`, sums))
		case w[0] == "warns":
			warnings, err := report.ReadWarnings(s.Context(), s.db)
			s.must(err)
			var kinds []string
			for _, warning := range warnings {
				if kinds = append(kinds, warning.Kind); warning.Problem == "" || warning.Fix == "" {
					s.Errorf("got %+v", warning)
				}
			}
			expect(w[1:], kinds...)
		case w[0] == "so_far":
			expect(w[1:], text(s.T, s.db, `SELECT total::text FROM weir.usage_so_far('t', 'gb', now())`))
		case w[0] == "edge":
			s.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('t', $1)`, moment(w[1]))
		case w[0] == "flush":
			s.exec(`INSERT INTO weir.flushes (tenant_key) VALUES ('t')`)
		case w[0] == "thin":
			s.must(thin(s.Context(), s.db, 0, time.Millisecond))
			expect(w[1:], text(s.T, s.db, `SELECT format('%s %s', (SELECT count(*) FROM weir.levels), (SELECT count(*) FROM weir.accruals))`))
		case w[0] == "in":
			s.db = s.dbs[w[1]]
		case w[0] == "move":
			s.move(w[1], w[2])
		default:
			s.exec(step)
		}
	}
	if series := s.misweighed(); series > 0 {
		s.Errorf("the audit finds %d wrong series", series)
	}
}

// from10 is a change of the meter's settings from 10:00 on.
func from10(aggregate, dimensions, width, unit string) string {
	return fmt.Sprintf(`INSERT INTO weir.meters (meter, valid_from, mode, aggregate, dimensions, width, unit)
	                    VALUES ('gb', '2026-03-10T10:00Z', 'test', '%s', '%s', '%s', '%s')`, aggregate, dimensions, width, unit)
}

const openFlushes = `DO $$ BEGIN ASSERT (SELECT count(*) FROM weir.flushes WHERE done_at IS NULL) = %d; END $$`

// A time-weighted meter bills level × time, and corrects it by differences.
func TestLevels(t *testing.T) {
	s := newScales(t)
	s.play("level 08:30 10", "08:31 =", "09:00 =", "09:02 = 5@08:59:59", "10:02 = 10@09:59:59",
		"level 10:15 2", "10:16 =", "14:30 = 4@10:59:59 2@11:59:59 2@12:59:59 2@13:59:59", // no relay ran in between
		"level 09:30 20", "14:31 =", "14:33 = 5@09:59:59 2.5@10:59:59",
		"level 12:30 0", "14:34", "14:36 = -1@12:59:59 -2@13:59:59", "18:00 =", "warns",
		`DO $$ BEGIN ASSERT (SELECT next_at IS NULL FROM weir.accruals); ASSERT (SELECT sum(total) FROM weir.usage_hourly) = 29.5; END $$`)
}

func TestLevelsInDetail(t *testing.T) {
	pgtest.Long(t)
	for name, steps := range map[string][]string{
		"thirds add up": {"level 08:00 1", "level 08:20 0", "level 09:00 1", "level 09:20 0", "08:00", "09:02 = 0.333333333@08:19:59",
			"level 11:10 1", "level 11:30 0", "12:02 = 0.333333334@09:19:59 0.333333333@11:29:59", "total 1"},
		"keys add up, and dimensions don't": {"level 08:00 1 a eu", "level 08:30 2 b eu", "level 08:00 5 a us", "level 09:30 0 a eu", "08:00",
			"10:02 = eu:2@08:59:59 us:5@08:59:59 eu:2.5@09:59:59 us:5@09:59:59"},
		"of two levels at once the lower holds": {"level 08:00 7", "level 08:00 5", "level 08:00 9", "08:00", "09:02 = 5@08:59:59",
			"level 08:00 6", "09:03", "09:05 =", "level 08:00 3", "09:06", "09:08 = -2@08:59:59"},
		"a future level waits": {"level 03-12T10:30 4", "08:00 =", "warns future", "03-11T09:00 =",
			`INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'c')`, "03-11T09:00", "03-12T10:00 =", "03-12T11:02 = c:2@03-12T10:59:59"},
		"a negative level counts, with a warning": {"level 08:00 -1", "08:00", "09:02 = -1@08:59:59", "warns negative_level"},
		"an old level is billed for 35 days": {"level 01-01T00:00 1", "08:00", "08:02", "total 840", "warns old_level",
			"level 01-02T00:00 2", "08:03", "08:05", "total 1680"},
		"a period's end is billed ahead": {"edge 10:30:07", "level 10:00 3600", "10:00", "10:28:06 =", "10:28:07 = 1807@10:29:59",
			"level 10:30 0", "10:30:01", "10:30:03 = -7@10:29:59", "level 10:45 4", "11:02", "11:04", "total 1801"},
		"a month's end too": {"level 03-31T23:00 1", "03-31T23:00", "03-31T23:58 = 1@03-31T23:59:59", "04-01T00:00 =", "04-01T01:02 = 1@04-01T00:59:59"},
		"a late edge splits what was sent": {"level 08:00 4", "08:00", "10:02 = 4@08:59:59 4@09:59:59", "edge 08:45", "10:03 = 3@08:44:59 -4@08:59:59", "10:05 = 1@08:59:59",
			`DELETE FROM weir.edges`, "10:06", "10:08 =", "level 08:30 0", "10:09", "10:11 = -2@08:44:59 -4@09:59:59", "total 2"},
		"a flush sends the time so far": {"level 08:00 4", "08:00", "08:15", "flush", "08:15 = 1@08:14:59", fmt.Sprintf(openFlushes, 0), "09:02 = 3@08:59:59"},
		"a new customer pays from the change on": {"level 08:00 4", "08:15", "flush", "08:30 = 1@08:14:59",
			`INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'c')`, "08:30", "09:02 = 1@08:29:59 c:2@08:59:59",
			"level 08:00 2", "09:03", "09:05 = -1@08:29:59 c:-1@08:59:59"},
		"every":                 {`UPDATE weir.meters SET every = '15 minutes'`, "level 08:00 4", "08:00", "08:14 =", "08:16 = 1@08:14:59", "08:30 = 1@08:29:59"},
		"a new window and unit": {from10("time_weighted", "{region}", "30 minutes", "1 minute"), "level 09:00 2", "09:00", "11:02 = 2@09:59:59 60@10:29:59 60@10:59:59", "warns"},
		"new dimensions end the levels": {from10("time_weighted", "{}", "1 hour", "1 hour"), "level 09:00 2 a eu", "level 09:00 1 b", "09:00", "10:02 = eu:2@09:59:59 1@09:59:59",
			"warns ended_level", "level 10:30 6 a eu", "10:30", "11:02 = 3@10:59:59"},
		"also those that were dated ahead": {"level 10:30 2", "09:00", from10("time_weighted", "{}", "1 hour", "1 hour"), "12:02 =", "warns ended_level"},
		"so does another aggregate":        {from10("sum", "{region}", "1 hour", "1 hour"), "level 09:00 2", "09:00", "level 10:30 7", "10:30", "13:00 = 7@10:30", "total 9", "warns ended_level"},
		"too many series are held":         {`UPDATE weir.meters SET max_series = 1`, "level 08:00 1 a eu", "08:00", "09:02 = eu:1@08:59:59", "level 09:00 1 b us", "09:03", "10:02 = max_series"},
		"the levels of an unknown meter are kept": {`DELETE FROM weir.meters`, "level 08:00 4 a", "level 08:15 8 a", "level 08:30 0 a", "level 08:30 2 b", "09:00 =",
			`INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('gb', 'time_weighted', 'test')`, "09:01", "09:03 = 4@08:59:59", "warns"},
		"or a warning says that some are gone": {`DELETE FROM weir.meters`, "level 08:30 2", "09:00 =", `UPDATE weir.strays SET rows = 2`,
			`INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('gb', 'time_weighted', 'test')`, "09:01", "09:03 = 1@08:59:59", "warns old_level", `UPDATE weir.windows SET rows = 1`},
		"a deleted meter goes on when it is back": {"level 08:00 1", "08:00", `DELETE FROM weir.meters`, "10:00 =",
			`INSERT INTO weir.meters (meter, aggregate, mode, dimensions) VALUES ('gb', 'time_weighted', 'test', '{region}')`, "10:02 = 1@08:59:59 1@09:59:59"},
		"a refused tenant stops no other": {"level 08:00 1", `INSERT INTO weir.usage (tenant_key, meter, at) VALUES ('u', 'gb', '2026-03-10T08:00Z')`, "08:00", "09:02",
			`ALTER TABLE weir.windows ADD CONSTRAINT no CHECK (tenant_key <> 't') NOT VALID`, "10:02 = u:1@09:59:59", `ALTER TABLE weir.windows DROP CONSTRAINT no`, "10:03 = 1@09:59:59"},
		"an attached table has levels too": {`CREATE TABLE public.disks (size int, at timestamptz, xact xid8 DEFAULT pg_current_xact_id());
			CREATE VIEW weir.source_disks AS
			SELECT text 't' AS tenant_key, text 'gb' AS meter, size::numeric AS value, at, NULL::jsonb AS dimensions, NULL::text AS key, xact FROM public.disks`,
			`SELECT weir.attach_usage('disks')`, `INSERT INTO disks VALUES (4, '2026-03-10T08:00Z'), (8, '2026-03-10T08:30Z')`, "08:40", "level 09:15 0", "09:15 = 6@08:59:59",
			"10:02 = 2@09:14:59"},
		"a cutover divides the time": {`INSERT INTO weir.cutovers (meter, tenant_key, at, route) VALUES ('gb', '', '-infinity', NULL), ('gb', '', '2026-03-10T10:00Z',
			'{"lane": "stripe", "account": "", "mapping_version": "1", "payload": {}, "needs_customer": false}'); UPDATE weir.cutovers SET decided_at = now()`,
			"level 08:30 4", "08:30", "09:02 =", "10:00", "10:02 =", "11:02 = 4@10:59:59",
			`DO $$ BEGIN ASSERT (SELECT sum(shadowed) = 6 AND count(late_at) = 0 FROM weir.windows); END $$`},
		"the usage so far includes the running window": {`INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity) VALUES ('t', 'gb', 'alerts', 9)`,
			"level 08:00 4 a", "08:30", "so_far 2", "level 08:15 4 b", "so_far 3", "09:02", "level 09:00 0 b", "09:15", "so_far 8",
			`DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM weir.crossings); END $$`, "10:00", "11:00", `DO $$ BEGIN ASSERT (SELECT count(*) FROM weir.crossings) = 1; END $$`},
		"retention keeps each key's last level": {"level 08:00 9 a", "level 08:01 1 a", "level 08:00 5 b", "level 08:02 0 b", "level 08:03 2 c", "level 08:04 0 c",
			"level 08:00 1 a eu", "level 09:00 0 a eu", "08:00", "04-10T08:00", "thin 8 2", "05-10T08:02", "thin 2 1", "05-10T09:02 = 1@05-10T08:59:59",
			"level 05-10T09:30 3 a", "05-10T10:02 = 2@05-10T09:59:59", "level 07:00 4 a", "05-10T10:03", "05-10T10:05 ="},
	} {
		t.Run(name, func(t *testing.T) { newScales(t).play(steps...) })
	}
}

// Of several databases one bills a tenant's levels, and a move neither loses nor repeats any time.
func TestLevelsMove(t *testing.T) {
	pgtest.Long(t)
	begin := []string{"level 08:00 4 a", "08:00", "09:02 = 4@08:59:59"}
	for name, steps := range map[string][]string{
		"there and back": {"09:30", "flush", "09:30 = 2@09:29:59", "move a b", "09:31", "10:02 = 2@09:59:59", "move a b", "11:02 = 4@10:59:59",
			"in b", "level 08:30 2 a", "11:03", "11:05 = -1@08:59:59 -2@09:59:59 -2@10:59:59", "move b c", "12:02", "12:04", "total 9", "move c a", "13:02", "13:04", "total 11"},
		"the writes move first":  {"in b", "level 09:30 0 a", "level 09:30 2 b", "09:30", "11:02 = tenant_shared tenant_shared", "move a b", "11:03 = 3@09:59:59 2@10:59:59"},
		"a level arrives behind": {"move a b", "09:03", "level 09:30 0 a", "09:31 = tenant_moved", "10:02 = tenant_moved 4@09:59:59", "move a b", "10:03", "10:05 = -2@09:59:59"},
		"a correction goes to the old customer": {`INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', 'c')`, "09:03", "move a b", "in b",
			"level 08:30 0 a", "09:04", "09:06 = -2@08:29:59"},
		"a late edge takes an item back": {"edge 08:45", "09:03 = 3@08:44:59 -4@08:59:59", "09:05 = 1@08:59:59"},
		"after a move, the item stays where it is dated": {"move a b", "09:03", "edge 08:45", "in b", "edge 08:45",
			"09:04 = 3@08:44:59", "09:06 = -3@08:59:59", "move b a", "in a", "09:07", "09:09", "total 3 08:45",
			"level 08:50 10 a", "09:10", "09:12", "total 3 08:45", "total 5"},
	} {
		t.Run(name, func(t *testing.T) { newScales(t, "a", "b", "c").play(append(begin[:3:3], steps...)...) })
	}
}

// A locked window delays its series and its tenant's flush, and nothing else.
func TestLevelsPassALockedWindow(t *testing.T) {
	pgtest.LongCore(t)
	s := newScales(t)
	s.play("level 08:00 1 a eu", "level 08:00 2 a us", "08:00")
	tx, err := s.db.Begin(t.Context())
	s.must(err)
	defer tx.Rollback(t.Context()) //nolint:errcheck // unless the test has failed, it has ended
	_, err = tx.Exec(t.Context(), `SELECT FROM weir.windows WHERE dimensions ~ 'eu' FOR UPDATE`)
	s.must(err)
	s.play("10:02 = us:2@08:59:59 us:2@09:59:59", "flush", "10:02", fmt.Sprintf(openFlushes, 1))
	s.must(tx.Rollback(t.Context()))
	s.play("10:02 = eu:1@08:59:59 eu:1@09:59:59 eu:0.033333333@10:01:59", fmt.Sprintf(openFlushes, 0))
}

// A large transaction that is added up beside the passes keeps each of its levels, and an item shows them.
func TestLevelsOfALargeTransaction(t *testing.T) {
	s := newScales(t)
	s.play("08:00", `INSERT INTO weir.usage (tenant_key, meter, key, value, at)
		SELECT 't', 'gb', n / 4, 4 * n, now() + n % 4 * interval '15 minutes' FROM generate_series(0, 4) n`)
	c := &pass.Cutter{DB: s.db}
	cuts := pass.Rounds{Own: c}
	cuts.Delegate(3)
	if done, err := c.Cut(t.Context()); err != nil || !done.Large {
		t.Fatalf("want it left out, got %+v, %v", done, err)
	}
	_, addUp := cuts.NextSum()
	s.must(addUp(t.Context(), c.DB))
	cutAll(t, c)
	s.play("09:02 = 22@08:59:59")
	if e, err := report.Explain(t.Context(), s.db, 1, 10); err != nil || e.Kept != 5 || e.Counted != 5 {
		t.Errorf("got %+v, %v", e, err)
	}
}

// A relay that finds nothing to do knows when a series is due, though no row and no window says so.
func TestLevelsWakeTheRelay(t *testing.T) {
	s := newScales(t)
	s.play("level 08:00 1", "08:00", "09:02 = 1@08:59:59")
	if next := cutAll(t, &pass.Cutter{DB: s.db}).Next.UTC().Format(time.TimeOnly); next != "10:00:00" || !glance(t.Context(), s.db, time.Now()).Quiet {
		t.Errorf("want quiet until 10:00, got %s", next)
	}
	if s.set(moment("10:00")); glance(t.Context(), s.db, time.Now()).Quiet {
		t.Error("it is still quiet at 10:00")
	}
}

// The audit computes level × time by itself.
func TestAuditFindsWrongLevels(t *testing.T) {
	s := newScales(t)
	s.play("level 08:00 1", "level 08:30 3", "level 09:00 3", "10:00")
	for _, damage := range [][2]string{
		{`UPDATE weir.windows SET total = total + 0.001`, `UPDATE weir.windows SET total = total - 0.001`},
		{`UPDATE weir.levels SET at = at + interval '1 s' WHERE at = '2026-03-10T09:00Z'`, `UPDATE weir.levels SET at = at - interval '1 s' WHERE at > '2026-03-10T09:00Z'`},
	} {
		if s.exec(damage[0]); s.misweighed() != 1 {
			t.Errorf("the audit has missed %s", damage[0])
		}
		s.play(damage[1])
	}
	s.exec(`UPDATE weir.levels SET total = total + 1`)
	s.set(moment("11:00"))
	if s.count(); s.misweighed() != 1 {
		t.Error("the audit has missed wrong running sums")
	}
}

// The unit is part of a meter's settings, and a new one applies from the next full hour.
func TestUnitChanges(t *testing.T) {
	s := newScales(t)
	m := DefaultMeter()
	m.Aggregate = store.Weighted
	for _, unit := range []time.Duration{time.Hour, time.Hour, 730 * time.Hour} {
		m.Unit = unit
		s.must(ValidateMeters(map[string]Meter{"api": m}))
		_, err := Configure(t.Context(), s.db, plan("r", "test", m).Meters, nil)
		s.must(err)
	}
	if got := text(t, s.db, `SELECT string_agg(valid_from || ' ' || unit, ', ' ORDER BY valid_from) FROM weir.meters WHERE meter = 'api'`); got != "-infinity 01:00:00, 2026-03-10 01:00:00+00 730:00:00" {
		t.Errorf("got %s", got)
	}
	if m.Aggregate = "sum"; ValidateMeters(map[string]Meter{"api": m}) == nil {
		t.Error("a sum has taken a unit")
	}
}
