package attach

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const twoValues = plain + `; ALTER TABLE calls ADD output int;
	INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('output', 'sum', 'test', '0')`

// quietly cuts all sources, and checks the meters' sums, and that neither the audit nor a view reports anything.
func (a app) quietly(want string) {
	a.Helper()
	const problems = `SELECT string_agg(problem, '') FROM weir.views, weir.view_problem(view)`
	a.is(problems, "")
	for source := range strings.FieldsSeq(text(a.T, a.db, `SELECT string_agg(source, ' ') FROM weir.cursors`)) {
		cutAll(a.T, a.db, source)
	}
	a.is(`SELECT string_agg(meter || ' ' || trim_scale(sum), ', ' ORDER BY meter)
	        FROM (SELECT meter, sum(emitted) FROM weir.windows GROUP BY 1) w`, want)
	a.is(problems, "")
	audits, err := report.ReadAudit(a.Context(), a.db.Pool())
	if err != nil || slices.ContainsFunc(audits, report.Audit.Drift) {
		a.Errorf("audit: %+v, %v", audits, err)
	}
}

// cannotAttach checks why the table calls is refused.
func (a app) cannotAttach(o Options, want string) {
	a.Helper()
	if _, err := With(a.Context(), fresh(a.T, a.db), "calls", o); err == nil || !strings.Contains(err.Error(), want) {
		a.Errorf("want %q said, got %v", want, err)
	}
}

// One row counts for each meter that it has a value for. Writes to the rows that the filter leaves out raise nothing.
func TestMetersWithAFilter(t *testing.T) {
	pgtest.Long(t)
	o := Options{Meters: map[string]string{"calls": "value", "output": "output"}, Where: "note LIKE 'ok%' OR done"}
	a := attached(t, twoValues, o)
	a.exec(`INSERT INTO calls (value, output, note) VALUES (1, 0, 'ok'), (2, 20, 'failed'), (4, NULL, 'ok')`)
	a.attach(o)
	a.quietly("calls 5, output 0")
	a.exec(`UPDATE calls SET note = note || '!'; INSERT INTO calls (value) VALUES (8); DELETE FROM calls WHERE id = 4`)
	a.quietly("calls 5, output 0")
	a.exec(`UPDATE calls SET note = note || '!'; UPDATE calls SET output = 10 WHERE id = 1`)
	a.shows("5", "(1 changed)")
	a.exec(bill("calls", "changed"))
	a.quietly("calls 5, output 10")
	a.exec(`UPDATE calls SET done = true`)
	a.shows("15", "(1 changed)")
	a.exec(bill("calls", "changed"))
	a.quietly("calls 7, output 30")
}

// An added meter counts the rows from then on, however often the command runs, and the first one goes on.
func TestAddedMeter(t *testing.T) {
	pgtest.Long(t)
	for source, o := range map[string]Options{
		"calls_output": {Meters: map[string]string{"calls": "value", "output": "output"}, Final: "done"},
		"output":       {Source: "output", Mapping: map[string]string{"value": "output"}},
	} {
		a := attached(t, twoValues, Options{Final: "done"})
		a.exec(`INSERT INTO calls (value, output, done) VALUES (1, 10, true), (2, 20, false)`)
		a.attach(o)
		a.exec(`INSERT INTO calls (value, output, done) VALUES (4, 40, true), (8, 80, false)`)
		a.attach(o)
		a.quietly("calls 5, output 40")
		a.exec(`UPDATE calls SET done = true; UPDATE calls SET output = 11 WHERE id = 1`)
		a.quietly("calls 15, output 140")

		a.cannotAttach(Options{Source: "x", Mapping: map[string]string{"meter": "'output'", "value": "2"}}, "twice")
		a.cannotAttach(Options{Source: "x", Mapping: map[string]string{"meter": "note"}}, "twice")
		a.cannotAttach(Options{Meters: map[string]string{"x": "1"}, Final: "value > 0"}, "leave out --final")
		a.cannotAttach(Options{Meters: map[string]string{"x": "1"}, Since: always.Since}, "leave out --since")

		plan, err := Detach(t.Context(), fresh(t, a.db), source, false)
		apply(t, a.db, plan, err)
		a.exec(`INSERT INTO calls (value, output, done) VALUES (16, 160, true)`)
		a.quietly("calls 31, output 140")
	}
}

// A mapping needs no schemas, and its mistakes aren't taken for faults of weir's schema.
func TestUnqualifiedNames(t *testing.T) {
	pgtest.Long(t)
	const id = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
	a := attached(t, plain+`; CREATE TABLE "Keys" AS SELECT 'é' AS key, 7 AS account; CREATE DOMAIN amount AS int;
		CREATE TABLE accounts AS SELECT 7 AS n, '`+id+`'::uuid AS id, now() AS at;
		CREATE FUNCTION twice(int) RETURNS int RETURN 2 * $1`, Options{
		Mapping: map[string]string{
			"tenant_key": `SELECT /* ü */ accounts.id FROM accounts JOIN "Keys" ON account = n WHERE key = calls.note`,
			"value":      "twice(twice(value::amount))",
		},
	})
	a.exec(`INSERT INTO calls (value, note) VALUES (1, 'é')`)
	a.quietly("calls 4")
	a.is(`SELECT tenant_key FROM weir.outbox`, id)
	for sql, want := range map[string]string{
		"(SELECT 1 FROM acounts)":        `meter x: relation "acounts" does not exist`,
		"(SELECT 1 FROM public.acounts)": `meter x: relation "public.acounts" does not exist`,
		"accounts.n":                     "meter x: missing FROM-clause",
		"value + note":                   "meter x: operator does not exist",
	} {
		a.cannotAttach(Options{Meters: map[string]string{"x": sql}}, want)
	}
	plan, err := With(t.Context(), fresh(t, a.db), "accounts", Options{Mapping: map[string]string{"tenant_key": "n"}})
	apply(t, a.db, plan, err)
}

// Deleting an API key raises nothing, whatever the view takes from it. A real change is still reported.
func TestDeletedAPIKey(t *testing.T) {
	pgtest.Long(t)
	const keys = plain + `; CREATE TABLE keys (id int PRIMARY KEY, account int); INSERT INTO keys VALUES (1, 7), (2, 7);
		ALTER TABLE calls ADD key_id int `
	for _, constraint := range []string{`REFERENCES keys ON DELETE SET NULL`, ``} {
		a := attached(t, keys+constraint, Options{Where: "note IS NULL", Mapping: map[string]string{
			"tenant_key":     "SELECT account FROM keys WHERE id = key_id",
			"dimensions.key": "key_id",
		}})
		a.exec(`INSERT INTO calls (value, key_id, note) VALUES (0, 2, NULL), (5, 2, 'free');
			INSERT INTO calls (value, key_id) SELECT 1, 1 FROM generate_series(1, 200)`)
		a.quietly("calls 200")
		a.exec(`DELETE FROM keys WHERE id = 1; UPDATE calls SET key_id = NULL WHERE key_id = 1;
			INSERT INTO calls (value, key_id) VALUES (1, 2)`)
		a.quietly("calls 201")
		a.is(`SELECT count(*)::text FROM weir.escaped_rows`, "0")
		a.exec(`UPDATE calls SET key_id = NULL, value = 9 WHERE id = 1; UPDATE calls SET note = NULL`)
		a.shows("201", "(2 changed)")
	}
}

// A row for which a meter's value fails keeps only its own transaction waiting, and counts once it is corrected.
func TestFailingMeter(t *testing.T) {
	pgtest.Long(t)
	a := attached(t, plain, Options{Meters: map[string]string{"calls": "note::int"}})
	a.exec(`INSERT INTO calls (note) VALUES ('n/a'); COMMIT; INSERT INTO calls (note) VALUES ('1')`)
	a.is(`SELECT total::text FROM weir.usage_so_far('t', 'calls', '2026-03-10Z')`, "1")
	a.shows("1", "")
	a.exec(`INSERT INTO calls (note) VALUES ('2')`)
	a.shows("3", "")
	p, err := report.ReadProgress(t.Context(), a.db.Pool())
	if err != nil || !strings.Contains(p.Sources[0].Problem, "n/a") {
		t.Errorf("got %+v, %v", p, err)
	}
	a.exec(`UPDATE calls SET note = '4' WHERE id = 1`)
	a.quietly("calls 7")
}
