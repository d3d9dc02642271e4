package cli

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/bulk"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// event is a line of NDJSON.
func event(value string, more ...string) string {
	return fmt.Sprintf(`{"tenant_key":"t1","meter":"m","at":"2026-03-01T12:00:00Z","value":%s%s}`, value, strings.Join(more, ""))
}

// usageRows lists weir.usage.
func usageRows(t *testing.T, db *pgtest.DB) (all string) {
	t.Helper()
	err := db.Pool().QueryRow(t.Context(), `SELECT coalesce(string_agg(concat_ws(' ', value, dimensions, key), '; ' ORDER BY value), '') FROM weir.usage`).Scan(&all)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestUsageImport(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	dir := t.TempDir()
	// Two events may be equal: they are two lines.
	saved(dir, "march.ndjson", strings.Join([]string{event("1"), event("1"), "", event("123456789012345.12345678901234567891")}, "\n"))
	c.run("usage", "import", filepath.Join(dir, "march.ndjson")).wants(exitOK, "3 records read: 3 recorded, 0 already there")
	c.run("usage", "import", filepath.Join(dir, "march.ndjson")).wants(exitOK, "3 records read: 0 recorded, 3 already there")
	saved(dir, "march.ndjson", strings.Join([]string{event("1"), event("1"), "", event("123456789012345.12345678901234567891"), event("4")}, "\n"))
	c.run("usage", "import", filepath.Join(dir, "march.ndjson")).wants(exitOK, "4 records read: 1 recorded, 3 already there")

	// Another file under the same name is told, and another name makes it another file.
	saved(dir, "march.ndjson", strings.Join([]string{event("5"), event("1")}, "\n"))
	c.run("usage", "import", filepath.Join(dir, "march.ndjson")).wants(exitFindings,
		`lacks 3 events recorded under the name "march"`, "doesn't recognise: 1.", "a --name of its own", "Nothing was recorded.")
	c.run("usage", "import", filepath.Join(dir, "march.ndjson"), "--name", "april").wants(exitFindings, "forgotten: 2.", "Nothing was recorded.")
	c.run("usage", "import", filepath.Join(dir, "march.ndjson"), "--name", "april", "--append").wants(exitOK, "2 recorded")
	if got, want := usageRows(t, db), "1 {}; 1 {}; 1 {}; 4 {}; 5 {}; 123456789012345.12345678901234567891 {}"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}

	c.stdin = event("1", `,"VALUE":"100"`) + "\n" + event("1", `,"value":"100"`)
	c.run("usage", "import", "--name", "two").wants(exitFindings, "line 1: value is there twice", "line 2: value is there twice", "0 recorded")

	c.stdin = event("7", `,"event_id":"a"`) + "\n" + event("8")
	c.run("usage", "import").wants(exitFindings, "line 2: has no event_id", "--name", "1 recorded", "1 invalid")
	var got bulk.Summary
	c.run("usage", "import", "--name", "n", "--json").json(&got)
	if got.Inserted != 1 || got.Existing != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestUsageImportCSV(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	dir := t.TempDir()
	saved(dir, "events.csv", strings.Join([]string{"tenant_key,meter,at,value,dimensions.region,key",
		"t1,m,2026-03-01T12:00:00Z,0.10000000000000000001,eu,", "t1,m,2026-03-01T12:00:00Z,1,,user 7",
		"t1,m,yesterday,1,,", "t1,m,,1,,", "t1,m,2026-03-01T12:00:00Z,\"1,5\",,", ",m,2026-03-01T12:00:00Z,1,,"}, "\n"))
	c.run("usage", "import", filepath.Join(dir, "events.csv")).wants(exitFindings, `line 6: "1,5" has a decimal comma`, "Nothing was recorded.")
	c.run("usage", "import", filepath.Join(dir, "events.csv"), "--decimal", "point").wants(exitFindings, `line 4: at is "yesterday": write it as in 2026-`, "line 5: at is missing",
		`line 6: value is "1,5": need a decimal number`, "line 7: tenant_key must not be empty", "2 recorded", "4 invalid")
	if got, want := usageRows(t, db), `0.10000000000000000001 {"region": "eu"}; 1 {} user 7`; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
	c.stdin = "tenant,meter\n"
	c.run("usage", "import", "--format", "csv").wants(exitUsage, `the column "tenant" isn't a field`)
}

// A crash in the middle costs nothing: the file is imported again.
func TestUsageImportGoesOn(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	dir := t.TempDir()
	db.Exec(t, `CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		IF NEW.value = 3 THEN PERFORM pg_terminate_backend(pg_backend_pid()); END IF; RETURN NEW; END $$`)
	db.Exec(t, `CREATE TRIGGER fail BEFORE INSERT ON weir.usage FOR EACH ROW EXECUTE FUNCTION fail()`)
	saved(dir, "events.ndjson", strings.Join([]string{event("1"), event("2"), event("3"), event("4")}, "\n"))
	c.run("usage", "import", filepath.Join(dir, "events.ndjson"), "--batch", "2").wants(exitFailed, "2 events up to line 2 are recorded. You can run the same command again")
	db.Exec(t, `DROP TRIGGER fail ON weir.usage`)
	c.run("usage", "import", filepath.Join(dir, "events.ndjson"), "--batch", "2").wants(exitOK, "2 recorded, 2 already there")
	if got, want := usageRows(t, db), "1 {}; 2 {}; 3 {}; 4 {}"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
}

// What is too old to be recognised is refused, since it may be recorded.
func TestUsageImportOfForgottenEvents(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	dir := t.TempDir()
	db.Exec(t, `UPDATE weir.usage_memory SET since = '2026-04-01Z'`)
	saved(dir, "events.ndjson", strings.Join([]string{event("1")}, "\n"))
	c.run("usage", "import", filepath.Join(dir, "events.ndjson")).wants(exitFindings, "line 1: happened too long ago", "0 recorded", "1 invalid")
	c.run("usage", "import", filepath.Join(dir, "events.ndjson"), "--dry-run").wants(exitFindings, "0 valid, 1 invalid. Nothing was recorded.")
	if got := usageRows(t, db); got != "" {
		t.Errorf("want nothing, got %s", got)
	}
}
