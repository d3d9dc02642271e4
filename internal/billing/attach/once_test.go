package attach

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// always has all rows from before the attachment count.
var always = Options{Since: time.Unix(0, 0)}

// upsert writes the row with the id 1 as an ORM does that sets every column.
func upsert(value string) string {
	return `INSERT INTO calls (id, value) VALUES (1, ` + value + `) ON CONFLICT (id) DO UPDATE SET value = excluded.value, weir_xact = excluded.weir_xact;`
}

// refuses checks the error of statements.
func (a app) refuses(sql, want string) {
	a.Helper()
	if _, err := a.db.Pool().Exec(a.Context(), sql, pgx.QueryExecModeSimpleProtocol); err == nil || !strings.Contains(err.Error(), want) {
		a.Errorf("want %q said, got %v", want, err)
	}
}

// A renewed row can't be dismissed, and its change is still reported when it has its mark back.
func TestRenewedAndChanged(t *testing.T) {
	a := attached(t, plain, Options{})
	a.exec(`INSERT INTO calls (value) VALUES (0)`)
	a.shows("0", "")
	a.exec(upsert("0"))
	a.exec(upsert("900"))
	a.refuses(`DELETE FROM weir.escaped_rows`, "would count twice")
	a.exec(`SELECT weir.bill_escaped('source_calls', 'renewed')`)
	a.shows("0", "1 changed")
	a.exec(`SELECT weir.bill_escaped('source_calls', 'changed')`)
	a.shows("900", "")
}

// A table that was rebuilt without the marks is refused while it has copies of counted rows.
func TestRebuiltTable(t *testing.T) {
	pgtest.Long(t)
	for _, old := range []string{`SELECT`, `DROP TABLE calls_old CASCADE`} {
		a := attached(t, plain, Options{})
		a.exec(`INSERT INTO calls (value) VALUES (10)`)
		a.shows("10", "")
		a.exec(`ALTER TABLE calls RENAME TO calls_old; CREATE TABLE calls (LIKE calls_old INCLUDING ALL);
			INSERT INTO calls (value, at) SELECT value, at FROM calls_old; INSERT INTO calls (value, at) VALUES (5, now());` + old)
		a.refuses(`CREATE OR REPLACE VIEW weir.source_calls AS SELECT tenant_key, 'calls' AS meter, value::numeric, at, '{}'::jsonb AS dimensions,
			NULL::text AS key, weir_xact AS xact FROM calls; SELECT weir.guard('source_calls')`, "may be copies")
		a.exec(`UPDATE calls SET weir_xact = '2' WHERE value = 10; UPDATE calls SET at = '2026-03-10Z', weir_xact = '2' WHERE value = 5`)
		a.attach(always)
		a.exec(`UPDATE calls SET weir_xact = DEFAULT WHERE value = 5`)
		a.shows("15", "")
	}
}

// A billed row that was moved without its mark isn't taken for one from before the attachment. Its changes are reported.
func TestSinceAfterAMove(t *testing.T) {
	a := attached(t, plain, Options{})
	a.exec(`INSERT INTO calls (value) VALUES (10)`)
	a.shows("10", "")
	a.exec(`SET LOCAL weir.moving = on; DELETE FROM calls; INSERT INTO calls (value) VALUES (10)`)
	a.exec(`SELECT weir.bill_escaped('source_calls', 'renewed')`)
	a.attach(always)
	a.shows("10", "")
	a.exec(`UPDATE calls SET value = 11`)
	a.shows("10", "(1 changed)")
}

// A view that reads the whole row reads every column, but not the mark of another view.
func TestWholeRow(t *testing.T) {
	pgtest.Long(t)
	const price = `; ALTER TABLE calls DROP done, ADD weir_s xid8; CREATE FUNCTION price(calls) RETURNS int IMMUTABLE
		LANGUAGE sql AS 'SELECT $1.value'`
	for value, table := range map[string]string{"public.price(calls)": plain, "(to_jsonb(calls) ->> 'value')::int": partitioned} {
		a := attached(t, table+price, Options{Mapping: map[string]string{"value": value}})
		a.exec(`INSERT INTO calls (value) VALUES (0)`)
		a.shows("0", "")
		a.exec(`UPDATE calls SET weir_s = '7'`)
		a.shows("0", "")
		a.exec(`UPDATE calls SET value = 900`)
		a.shows("0", "(1 changed)")
		a.exec(`SELECT weir.bill_escaped('source_calls', 'changed')`)
		a.shows("900", "")
	}
}

// Billing a deleted row for one view of a table leaves the other's bill as it is.
func TestTwoViews(t *testing.T) {
	pgtest.Long(t)
	a := attached(t, plain, Options{})
	a.exec(`ALTER TABLE calls ADD weir_s xid8 NOT NULL DEFAULT pg_current_xact_id();
		CREATE VIEW weir.subscription_s AS SELECT id AS key, weir_s AS xact, tenant_key, id::text AS subject_ref, 'test' AS mode,
			'1' AS mapping_version, '{}'::jsonb AS payload FROM calls; SELECT weir.subscribe('s')`)
	a.exec(`INSERT INTO calls (value) VALUES (5)`)
	a.shows("5", "")
	a.exec(`INSERT INTO calls (value) VALUES (7); DELETE FROM calls`)
	a.exec(`SELECT weir.bill_escaped('subscription_s', 'deleted')`)
	a.attach(always)
	a.shows("5", "(1 deleted)")
	a.exec(`SELECT weir.bill_escaped('source_calls', 'deleted')`)
	a.shows("12", "")
	if got := text(t, a.db, `SELECT count(*)::text FROM calls WHERE weir_s > '2'`); got != "2" {
		t.Errorf("%s rows wait for the subscription", got)
	}
}

// A row that became final without the trigger is reported and billed, also after the condition's column was renamed.
func TestFinalWithoutTheTrigger(t *testing.T) {
	pgtest.Long(t)
	a := attached(t, plain, Options{Final: "done AND note IS DISTINCT FROM 'new.x'"})
	a.exec(`INSERT INTO calls (value, note) VALUES (900, NULL), (1, 'new.x'); ALTER TABLE calls RENAME done TO "Ended"`)
	a.exec(`ALTER TABLE calls DISABLE TRIGGER USER; UPDATE calls SET "Ended" = true; ALTER TABLE calls ENABLE TRIGGER USER`)
	a.shows("0", "became final without")
	for range 2 {
		a.attach(Options{})
		a.shows("900", "")
	}
}

// A saved row stays until it fits the table's columns.
func TestRenamedColumn(t *testing.T) {
	a := attached(t, plain, Options{})
	a.exec(`INSERT INTO calls (value) VALUES (5); DELETE FROM calls; ALTER TABLE calls RENAME value TO n`)
	a.refuses(`SELECT weir.bill_escaped('source_calls', 'deleted')`, "no value for n")
	a.exec(`UPDATE weir.escaped_rows SET data = data - 'value' || jsonb_build_object('n', data -> 'value'); SELECT weir.bill_escaped('source_calls', 'deleted')`)
	a.shows("5", "")
	a.refuses(`SELECT weir.drop_view('source_calls'); ALTER TABLE calls RENAME n TO m; SELECT weir.restore_view('source_calls')`, "weir.restore_view: column")
}
