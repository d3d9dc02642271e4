package migrations_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

const (
	otherExcerpt = `CREATE OR REPLACE FUNCTION weir.excerpt(value jsonb) RETURNS text LANGUAGE sql RETURN 'other';`
	// This one has other arguments, so Postgres can't replace the function.
	otherReceive = `CREATE OR REPLACE FUNCTION weir.receive(other integer) RETURNS text LANGUAGE sql RETURN 'other';`
)

// A changed file is all that it takes to change an object, and an older build doesn't change it back.
func TestObjectsFollowTheirSource(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	consumer := role(t, db, `GRANT EXECUTE ON FUNCTION weir.receive TO %s`)
	db.Exec(t, `CREATE FUNCTION weir.mine() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
		CREATE TRIGGER mine AFTER INSERT ON weir.outbox EXECUTE FUNCTION weir.mine();
		CREATE VIEW weir.my_view AS SELECT 1`)
	pgtest.Run(t, db.URL(), migrations.AnotherBuild("newer", map[string]string{
		"function excerpt":         otherExcerpt,
		"function receive":         otherReceive,
		"function refuse_update":   "",
		"trigger outbox.immutable": "",
		"trigger usage.immutable":  "",
		"view usage_hourly":        "",
	}))
	const stateSQL = `
SELECT concat_ws(' ', weir.excerpt('1'), weir.receive(1), has_function_privilege($1::text::regrole, 'weir.receive'::regproc, 'EXECUTE'),
                 to_regproc('weir.refuse_update'), to_regclass('weir.usage_hourly'), to_regclass('weir.my_view'),
                 (SELECT string_agg(tgname, ' ') FROM pg_trigger WHERE tgrelid = 'weir.outbox'::regclass AND tgname IN ('immutable', 'mine')))`
	const want = "other other t weir.my_view mine"
	if got := one[string](t, db, stateSQL, consumer); got != want {
		t.Fatalf("got %q, want %q", got, want)
	}

	d, err := migrations.Compare(t.Context(), db.Pool())
	if err != nil || !d.Newer() || d.Older() {
		t.Errorf("the older build finds %+v, %v", d, err)
	}
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	script, err := migrations.Script{}.SQL()
	succeeds(t, err)
	succeeds(t, psql(t, db, script))
	if got := one[string](t, db, stateSQL, consumer); got != want {
		t.Errorf("after the older build has migrated: got %q, want %q", got, want)
	}
}

func TestNewBuildOfAVersionNeedsAMigration(t *testing.T) {
	t.Parallel()
	db := released(t)
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	db.Exec(t, `DROP VIEW weir.applied_source`) // as if this build had never been here
	pgtest.Run(t, db.URL(), migrations.AnotherBuild("older", map[string]string{"function excerpt": otherExcerpt}))
	if d, err := migrations.Compare(t.Context(), db.Pool()); err != nil || !d.Older() || d.Newer() {
		t.Errorf("the newer build finds %+v, %v", d, err)
	}
	onlySettings, err := migrations.Script{From: migrations.Latest()}.SQL()
	succeeds(t, err)
	if psql(t, db, onlySettings) == nil {
		t.Error("a script without functions has accepted those of another build")
	}
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	succeeds(t, psql(t, db, onlySettings))
	sameStructure(t, without(structure(t, db), "applied_source"), without(structure(t, pgtest.Migrated(t)), "applied_source"))
}

func without(statements []string, word string) (rest []string) {
	for _, statement := range statements {
		if !strings.Contains(statement, word) {
			rest = append(rest, statement)
		}
	}
	return rest
}

// Replacing a trigger or a view locks its table. So an upgrade must recognise each one that is as its source says.
// That needs triggers in the form in which Postgres prints them.
func TestUnchangedTriggersAndViewsTakeNoLock(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	tx, err := db.Pool().Begin(t.Context())
	succeeds(t, err)
	defer tx.Rollback(t.Context()) //nolint:errcheck // nothing is to be kept
	_, err = tx.Exec(t.Context(), migrations.AnotherBuild("newer", map[string]string{"function excerpt": otherExcerpt}))
	succeeds(t, err)
	var locked string
	succeeds(t, tx.QueryRow(t.Context(), `
SELECT concat(string_agg(DISTINCT relname, ', '))
  FROM pg_locks JOIN pg_class c ON c.oid = relation AND relnamespace = 'weir'::regnamespace
 WHERE pid = pg_backend_pid() AND mode ~ '^(ShareRow|Access)?Exclusive' AND relname <> 'applied_source'`).Scan(&locked))
	if locked != "" {
		t.Errorf("locked %s: write their triggers as pg_get_triggerdef(oid, true) prints them", locked)
	}
}

// A migration doesn't let Postgres read the bodies, since a function may call one that it creates later.
func TestFunctionBodiesAreValid(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	for _, file := range sourceFiles(t, "schema/functions/*/*.sql") {
		if _, err := db.Pool().Exec(t.Context(), readFile(t, file)); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
}

// A stored column or an index has the results of such a function, so replacing it isn't enough.
func TestFunctionsThatTablesUseHaveAStep(t *testing.T) {
	t.Parallel()
	var history string
	for _, file := range sourceFiles(t, "history/*.sql") {
		history += readFile(t, file)
	}
	used := one[[]string](t, pgtest.Migrated(t), `
SELECT array_agg(DISTINCT proname::text)
  FROM pg_depend JOIN pg_proc p ON p.oid = refobjid AND pronamespace = 'weir'::regnamespace
 WHERE refclassid = 'pg_proc'::regclass AND classid IN ('pg_class'::regclass, 'pg_attrdef'::regclass, 'pg_constraint'::regclass)`)
	for _, name := range used {
		file := sourceFiles(t, "schema/functions/*/"+name+".sql")[0]
		_, definition, _ := strings.Cut(readFile(t, file), "CREATE OR REPLACE")
		if !strings.Contains(history, definition) {
			t.Errorf("a table uses %s: add a step that has the new definition, and repairs what the old one has stored", file)
		}
	}
}

func sourceFiles(t *testing.T, pattern string) []string {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if len(files) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return files
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	succeeds(t, err)
	return string(text)
}

// A function of the user's may have the name of one of weir's.
func TestUpgradeDropsNoNamesake(t *testing.T) {
	t.Parallel()
	db := released(t)
	db.Exec(t, `CREATE FUNCTION weir.refuse_earlier_release(int) RETURNS int LANGUAGE sql RETURN 1;
		CREATE FUNCTION weir.by_identity(int, int) RETURNS int LANGUAGE sql RETURN 2`)
	if err := migrations.Up(t.Context(), db.URL()); !pgerr.Is(err, "42725") {
		t.Fatalf("want a refusal, since the upgrade changes that function; got %v", err)
	}
	db.Exec(t, `ALTER FUNCTION weir.refuse_earlier_release(int) RENAME TO mine`)
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	if got := one[int](t, db, `SELECT weir.mine(0) + weir.by_identity(0, 0)`); got != 3 {
		t.Errorf("got %d", got)
	}
}
