package attach

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// subscribed gives the table calls a subscription too.
const subscribed = `ALTER TABLE calls ADD weir_s xid8 NOT NULL DEFAULT pg_current_xact_id();
	CREATE VIEW weir.subscription_s AS SELECT id AS key, weir_s AS xact, tenant_key, id::text AS subject_ref,
		'test' AS mode, '1' AS mapping_version, '{}'::jsonb AS payload FROM calls;
	SELECT weir.subscribe('s');`

func bill(source, what string) string {
	return `SELECT weir.bill_escaped('source_` + source + `', '` + what + `');`
}

// is checks the one text that a query finds.
func (a app) is(sql, want string) {
	a.Helper()
	if got := text(a.T, a.db, sql); got != want {
		a.Errorf("want %s, got %s: %s", want, got, sql)
	}
}

// attachedEarlier returns a table with triggers as release 0.3.0 has attached it.
func attachedEarlier(t *testing.T, table string) app {
	a := app{t, pgtest.AtVersion(t, 62)}
	a.exec(`INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('calls', 'sum', 'test', '0');` + table)
	a.exec(released)
	a.exec(`SELECT weir.guard('source_calls')`)
	return a
}

func (a app) upgrade() {
	if err := migrations.Up(a.Context(), a.db.URL()); err != nil {
		a.Fatal(err)
	}
}

// No trigger takes a subtransaction's id, also on a table that was attached before the upgrade. A row
// that a subtransaction writes has that id as its xmin.
func TestNoSubtransactions(t *testing.T) {
	pgtest.Long(t)
	a := attachedEarlier(t, plain)
	a.exec(`SELECT weir.guard('source_calls', 'value > 0');` + subscribed)
	a.exec(`INSERT INTO calls (id, value) VALUES (-1, 1), (-2, 1)`)
	a.upgrade()
	a.shows("2", "")
	a.exec(`CREATE TABLE own AS SELECT pg_current_xact_id()::xid AS id;
		DELETE FROM weir.tallies; UPDATE calls SET value = 2 WHERE id = -1; DELETE FROM calls WHERE id = -2;` +
		strings.Repeat(`INSERT INTO calls (value) VALUES (1), (0);`, 100) +
		`UPDATE calls SET value = 3 WHERE id < 9; DELETE FROM calls WHERE id = 1; TRUNCATE calls`)
	const written = `SELECT (count(*) > 200) || ' ' || count(*) FILTER (WHERE NOT t.xmin = own.id) FROM own, `
	a.is(written+`weir.tallies t`, "true 0")
	a.is(written+`weir.escaped_rows t`, "true 0")
}

// The triggers fail no write if the mark has another name, or if weir may not read the table.
func TestTriggersOutliveTheMark(t *testing.T) {
	pgtest.Long(t)
	const writes = `INSERT INTO calls (value) VALUES (1); UPDATE calls SET value = 2;
		DELETE FROM calls WHERE id = 1; TRUNCATE calls`
	for _, harm := range []string{
		`ALTER TABLE calls RENAME weir_xact TO x; ALTER TABLE calls RENAME weir_s TO y;`,
		`GRANT USAGE ON SCHEMA weir TO pg_signal_backend; GRANT ALL ON ALL TABLES IN SCHEMA weir TO pg_signal_backend;
		 GRANT ALL ON ALL FUNCTIONS IN SCHEMA weir TO pg_signal_backend;
		 ALTER FUNCTION weir.note_escape OWNER TO pg_signal_backend;`,
	} {
		a := attached(t, plain, Options{})
		a.exec(subscribed + `INSERT INTO calls (value) VALUES (5)`)
		a.shows("5", "")
		a.exec(harm + writes)
		a.is(`SELECT count(*)::text FROM calls`, "0")
	}
}

// An escaped row is kept without the columns that billing doesn't need, and is billed all the same.
// Notes from before the upgrade lose them too.
func TestPersonalDataStaysOut(t *testing.T) {
	pgtest.Long(t)
	const (
		person = `; CREATE DOMAIN address AS text CHECK (VALUE ~ '@');
			ALTER TABLE calls ADD email text NOT NULL, ADD name text DEFAULT 'x', ADD other address,
				ADD profile json NOT NULL, ADD lowered text GENERATED ALWAYS AS (lower(email)) STORED`
		// This cast makes weir save rows as strings.
		cast = `; CREATE TYPE mood AS ENUM ('a'); CREATE FUNCTION shown(mood) RETURNS json RETURN '1'::json;
			CREATE CAST (mood AS json) WITH FUNCTION shown;
			CREATE DOMAIN flag AS int NOT NULL; ALTER TABLE calls ADD flag flag DEFAULT 0`
		ann = `INSERT INTO calls (value, email, name, other, profile)
			VALUES (10, 'ann@example.com', 'ann "a, b" \ (c)', 'ann@example.org', '{"name": "ann"}');`
		dup = `INSERT INTO calls (value, email, profile, weir_xact) SELECT value, email, profile, weir_xact FROM calls;`
	)
	for name, tt := range map[string]struct{ table, does, what, then string }{
		"anonymised":     {plain + person, `UPDATE calls SET tenant_key = 'gone', email = '', name = NULL`, "changed", "20"},
		"without a key":  {partitioned + person, `UPDATE calls SET value = 1, email = ''`, "changed", "11"},
		"deleted":        {plain + person, ann + `DELETE FROM calls`, "deleted", "20"},
		"truncated":      {partitioned + person, ann + `TRUNCATE calls`, "deleted", "20"},
		"copied":         {partitioned + person, dup + `UPDATE calls SET email = ''`, "copied", "20"},
		"renewed":        {plain + person, `UPDATE calls SET weir_xact = (SELECT pg_current_xact_id())`, "renewed", "10"},
		"as a string":    {plain + person + cast, ann + `DELETE FROM calls`, "deleted", "20"},
		"changed string": {partitioned + person + cast, `UPDATE calls SET value = 1, email = ''`, "changed", "11"},
	} {
		t.Run(name, func(t *testing.T) {
			const notes = `SELECT count(*) || ' ' || count(*) FILTER (WHERE e::text ~ 'ann') FROM weir.escaped_rows e`
			a := attached(t, tt.table, Options{})
			a.exec(ann)
			a.shows("10", "")
			a.exec(tt.does)
			a.is(notes, "1 0")
			a.exec(bill("calls", tt.what))
			a.shows(tt.then, "")

			if tt.does == ann+`DELETE FROM calls` { // a migration is slow
				a = attachedEarlier(t, tt.table)
				a.exec(tt.does)
				a.upgrade()
				a.is(notes, "1 0")
				a.exec(bill("calls", tt.what))
				a.shows("10", "")
			}
		})
	}
}

// A constraint is no reason to keep a column. The deleted rows are billed once, and stay deleted.
func TestConstrainedColumnsStayOut(t *testing.T) {
	pgtest.Long(t)
	const email = `; ALTER TABLE calls ADD email text NOT NULL `
	for name, table := range map[string]string{
		"unique":         plain + email + `UNIQUE CHECK (email ~ '@')`,
		"expression":     calls + `)` + email + `; CREATE UNIQUE INDEX ON calls (lower(email))`,
		"domain":         `CREATE DOMAIN address AS varchar(99) NOT NULL CHECK (VALUE ~ '@');` + calls + `, email address)`,
		"no primary key": calls + `, email text UNIQUE, UNIQUE (id))`,
		"foreign key": plain + `; CREATE TABLE users (email text PRIMARY KEY);
			INSERT INTO users VALUES ('ann@a'), ('ann@b')` + email + `REFERENCES users`,
	} {
		t.Run(name, func(t *testing.T) {
			var a app
			if name == "unique" {
				a = attachedEarlier(t, table)
			} else {
				a = attached(t, table, Options{})
			}
			a.exec(`INSERT INTO calls (value, email) VALUES (1, 'ann@a'), (2, 'ann@b'); DELETE FROM calls WHERE id = 1`)
			a.upgrade()
			a.exec(`DELETE FROM calls`)
			a.is(`SELECT count(*) || ' ' || count(*) FILTER (WHERE e::text ~ 'ann') FROM weir.escaped_rows e`, "2 0")
			a.exec(bill("calls", "deleted") + bill("calls", "deleted"))
			a.shows("3", "")
			a.is(`SELECT count(*)::text FROM calls`, "0")
		})
	}
}

// A row that can't be inserted again counts through the application's views. It stays noted while
// its key is taken, it is noted twice, or a row that it joins is gone.
func TestBilledFromItsNote(t *testing.T) {
	pgtest.Long(t)
	a := unattached(t, plain+`; ALTER TABLE calls ADD UNIQUE (note), ADD weir_xact xid8 DEFAULT pg_current_xact_id();
		CREATE INDEX ON calls (weir_xact);
		CREATE TABLE rates AS SELECT 't' AS tenant_key, 10 AS rate;
		CREATE VIEW "Rated (1)" AS
		SELECT tenant_key, c.value * rate AS value, at, weir_xact FROM rates JOIN calls c USING (tenant_key);
		CREATE VIEW billed AS SELECT 'calls' AS meter, * FROM "Rated (1)"`)
	plan, err := With(t.Context(), fresh(t, a.db), "public.billed", Options{Source: "calls"})
	apply(t, a.db, plan, err)
	a.exec(`INSERT INTO calls (tenant_key, value) VALUES ('t', 1), ('gone', 2), ('t', 4), ('t', 8); DELETE FROM calls;
		INSERT INTO calls (id, value) VALUES (4, 8); DELETE FROM calls`)
	a.exec(`INSERT INTO calls (id, value) VALUES (3, 4)`)
	a.exec(bill("calls", "deleted"))
	a.shows("50", "(4 deleted)")
	a.exec(`INSERT INTO rates VALUES ('gone', 1);` + bill("calls", "deleted"))
	a.shows("52", "(3 deleted)")
}

// Each deleted level of one hour counts.
func TestDeletedLevels(t *testing.T) {
	a := attached(t, plain+`; ALTER TABLE calls ADD UNIQUE (note);
		UPDATE weir.meters SET aggregate = 'time_weighted'`, Options{})
	a.exec(`INSERT INTO calls (value, at)
		SELECT n, date_trunc('hour', now()) - n * interval '1 minute' FROM generate_series(1, 3) n; DELETE FROM calls`)
	a.exec(bill("calls", "deleted"))
	cutAll(t, a.db, "calls")
	a.is(`SELECT string_agg(level::text, ' ' ORDER BY at) FROM weir.levels`, "3 2 1")
}

// A deleted row counts as it was, whatever its usage is computed from, and whatever made it final.
func TestDeletedRowKeepsItsUsage(t *testing.T) {
	pgtest.Long(t)
	const base = `CREATE TABLE calls (id serial PRIMARY KEY, tenant_key text DEFAULT 't',
		at timestamptz DEFAULT '2026-03-10Z', done boolean, prompt text, value int`
	for name, tt := range map[string]struct{ table, final, first string }{
		"generated": {base + ` GENERATED ALWAYS AS (length(prompt)) STORED)`, "", ""},
		"virtual":   {base + ` GENERATED ALWAYS AS (length(prompt)) VIRTUAL, UNIQUE (done))`, "", ""},
		"final":     {base + ` DEFAULT 5)`, "done", ""},
		"renamed":   {base + ` DEFAULT 5)`, "", `ALTER TABLE calls RENAME tenant_key TO account; ALTER TABLE calls ALTER account SET DEFAULT NULL;`},
		"trigger": {base + `); CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN NEW.value := length(NEW.prompt); RETURN NEW; END';
			CREATE TRIGGER f BEFORE INSERT ON calls FOR EACH ROW EXECUTE FUNCTION f()`, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "virtual" && text(t, pgtest.New(t), `SHOW server_version_num`) < "18" {
				tt.table = strings.Replace(tt.table, "VIRTUAL", "STORED", 1)
			}
			a := attached(t, tt.table, Options{Final: tt.final})
			a.exec(`INSERT INTO calls (done, prompt) VALUES (true, 'hello');` + tt.first + `DELETE FROM calls`)
			a.exec(bill("calls", "deleted"))
			a.shows("5", "")
		})
	}
}

// twoSources returns a table whose value is the source calls, and whose output is the source output.
func twoSources(t *testing.T, table string) app {
	a := attached(t, table+`; ALTER TABLE calls ADD output int;
		INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('output', 'sum', 'test', '0')`, Options{})
	a.exec(`CREATE VIEW output AS SELECT tenant_key, output AS value, at, weir_xact FROM calls`)
	plan, err := With(t.Context(), fresh(t, a.db), "public.output", Options{})
	apply(t, a.db, plan, err)
	return a
}

// bills cuts, and checks the sums of the meters calls and output, and that the audit agrees.
func (a app) bills(want string) {
	a.Helper()
	cutAll(a.T, a.db, "calls")
	cutAll(a.T, a.db, "output")
	a.is(`SELECT string_agg(trim_scale(sum)::text, ' ' ORDER BY meter) FROM (SELECT meter, sum(emitted) FROM weir.windows GROUP BY 1) w`, want)
}

// Billing an escaped row for one source of a table leaves the other's bill as it is.
func TestTwoSources(t *testing.T) {
	pgtest.Long(t)
	const renew = `UPDATE calls SET weir_xact = (SELECT pg_current_xact_id());`
	for name, tt := range map[string]struct{ does, what, one, both string }{
		"changed":       {`UPDATE calls SET output = 900`, "changed", "500 900", "500 900"},
		"changed twice": {`UPDATE calls SET output = 7; UPDATE calls SET output = 900`, "changed", "500 900", "500 900"},
		"copied":        {`INSERT INTO calls (value, output, weir_xact) SELECT 1, 2, weir_xact FROM calls`, "copied", "500 2", "501 2"},
		"deleted":       {`INSERT INTO calls (value, output) VALUES (1, 2), (1, 2); DELETE FROM calls WHERE id > 1`, "deleted", "500 4", "502 4"},
		"renewed":       {renew + `COMMIT;` + renew, "renewed", "", "500 0"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, table := range []string{plain, partitioned} {
				a := twoSources(t, table)
				a.exec(`INSERT INTO calls (value, output) VALUES (500, 0)`)
				a.bills("500 0")
				a.exec(tt.does)
				a.exec(bill("output", tt.what))
				if tt.one != "" {
					a.bills(tt.one)
				}
				a.exec(bill("calls", tt.what) + bill("output", tt.what))
				a.bills(tt.both)
				a.is(`SELECT count(*)::text FROM weir.escaped_rows`, "0")
				a.is(`SELECT (sum(rows) = (SELECT sum(rows) FROM weir.windows))::text FROM weir.cursors`, "true")
				audits, err := report.ReadAudit(t.Context(), a.db.Pool())
				if err != nil || slices.ContainsFunc(audits, report.Audit.Drift) {
					t.Errorf("audit: %+v, %v", audits, err)
				}
			}
		})
	}
}

// If one view makes a row for each of two meters, billing a change counts only the meter that has changed.
func TestTwoMetersOfOneView(t *testing.T) {
	pgtest.Long(t)
	for _, table := range []string{plain, partitioned} {
		a := unattached(t, table+`; ALTER TABLE calls ADD output int, ADD weir_xact xid8 DEFAULT pg_current_xact_id();
			CREATE INDEX ON calls (weir_xact);
			INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('output', 'sum', 'test', '0');
			CREATE VIEW tokens AS SELECT tenant_key, m.*, at, weir_xact
			  FROM calls, LATERAL (VALUES ('calls', value), ('output', output)) m (meter, value)`)
		plan, err := With(t.Context(), fresh(t, a.db), "public.tokens", Options{Source: "calls"})
		apply(t, a.db, plan, err)
		a.exec(`INSERT INTO calls (value, output) VALUES (500, 0), (1, 1)`)
		a.shows("502", "")
		a.exec(`UPDATE calls SET output = 7 WHERE id = 1; UPDATE calls SET output = 900 WHERE id = 1`)
		a.exec(bill("calls", "changed"))
		a.shows("1402", "")
	}
}

// Neither --since nor a detachment touches the marks that another source reads.
func TestSharedMarksStay(t *testing.T) {
	a := twoSources(t, plain)
	if _, err := With(t.Context(), fresh(t, a.db), "public.calls", always); err == nil || !strings.Contains(err.Error(), "source output") {
		t.Errorf("got %v", err)
	}
	plan, err := Detach(t.Context(), fresh(t, a.db), "calls", false)
	apply(t, a.db, plan, err)
	a.exec(`INSERT INTO calls (value, output) VALUES (1, 2)`)
	if n := cutAll(t, a.db, "output"); n != 1 {
		t.Errorf("%d rows are counted", n)
	}
}

// unattached returns a database with the meter calls, and whatever sql creates.
func unattached(t *testing.T, sql string) app {
	a := app{t, pgtest.Migrated(t)}
	a.exec(`INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('calls', 'sum', 'test', '0');` +
		strings.ReplaceAll(sql, "THIS", a.db.Name()))
	return a
}
