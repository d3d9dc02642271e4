package migrations_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// releases has the schema's version in each release.
var releases = []int64{2, 37, 62, 71, 83, 86, 97, 106, 114, 117, 118, 130, 155}

// unstable matches what differs between two dumps of equal schemas: comments, the dump's random key, and the brackets with
// which Postgres groups a condition that it has read as BETWEEN or as two comparisons.
var unstable = regexp.MustCompile(`(?m)^--.*\n|^\\(un)?restrict .*\n|[()]`)

// structure returns the statements that pg_dump prints for a database's schema, with owners and privileges.
func structure(t *testing.T, db *pgtest.DB) []string {
	t.Helper()
	dump, err := client(t, db, "", "pg_dump", "--schema-only")
	succeeds(t, err)
	return strings.Split(regexp.MustCompile(`\n\n+`).ReplaceAllString(unstable.ReplaceAllString(dump, ""), "\n\n"), ";\n\n")
}

func sameStructure(t *testing.T, got, want []string) {
	t.Helper()
	for _, statement := range got {
		if !slices.Contains(want, statement) {
			t.Errorf("has %.1500s", statement)
		}
	}
	for _, statement := range want {
		if !slices.Contains(got, statement) {
			t.Errorf("lacks %.1500s", statement)
		}
	}
}

// released returns a database with the schema of the previous release.
func released(t *testing.T) *pgtest.DB {
	t.Helper()
	db := pgtest.Migrated(t)
	succeeds(t, migrations.Down(t.Context(), db.URL()))
	return db
}

var (
	generated = regexp.MustCompile(`(?m)^(    (?:identity bytea|open boolean|attention boolean)) GENERATED ALWAYS AS .* STORED`)
	derives   = regexp.MustCompile(`weir\.derive_(identity|flags)|TRIGGER write_(identity|flags)`)
)

// withoutDerivation leaves out how three columns get their values. After a rollback, triggers compute what the previous
// release has as generated columns.
func withoutDerivation(statements []string) []string {
	statements = slices.DeleteFunc(statements, derives.MatchString)
	for i := range statements {
		statements[i] = generated.ReplaceAllString(statements[i], "$1")
	}
	return statements
}

// A change of a table needs a step, and its way back in rollback.sql.
func TestUpgradeAndRollbackOfThePreviousRelease(t *testing.T) {
	t.Parallel()
	db := pgtest.AtVersion(t, migrations.Previous)
	previous := withoutDerivation(structure(t, db))
	sameStructure(t, withoutDerivation(structure(t, released(t))), previous)

	succeeds(t, migrations.Up(t.Context(), db.URL()))
	sameStructure(t, structure(t, db), structure(t, pgtest.Migrated(t)))
	succeeds(t, migrations.Down(t.Context(), db.URL()))
	sameStructure(t, withoutDerivation(structure(t, db)), previous)
}

// After a rollback, the previous release's statements get the same values as from its generated columns. And the rollback
// quarantines a repeat of a removed item, since that release would send it.
func TestItemsAfterARollback(t *testing.T) {
	t.Parallel()
	const story = `
SELECT string_agg(concat_ws(' ', subject_ref, state, d.quarantine_reason, open, attention, encode(identity, 'hex')), ', ' ORDER BY id)
  FROM weir.outbox JOIN weir.deliveries d USING (id)`
	play := func(db *pgtest.DB, between func()) string {
		db.Exec(t, usage("removed", "1")+";"+removeAll+";"+usage("removed", "1"))
		between()
		db.Exec(t, usage(`a\é`, "1")+";"+acceptAll+";"+usage("b", "1")+";"+usage("b", "1"))
		return one[string](t, db, story)
	}
	db := pgtest.Migrated(t)
	got := play(db, func() { succeeds(t, migrations.Down(t.Context(), db.URL())) })
	if want := play(pgtest.AtVersion(t, migrations.Previous), func() {}); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestUpgradedReleasesEqualANewInstallation(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	want := structure(t, pgtest.Migrated(t))
	for _, version := range releases {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			db := pgtest.AtVersion(t, version)
			succeeds(t, migrations.Up(t.Context(), db.URL()))
			sameStructure(t, structure(t, db), want)
			complete(t, db)
		})
	}
}

// An earlier program may have been killed after any transaction of any migration. The full run tries each of them.
func TestUpgradeCompletesThatOfAnEarlierProgram(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	want := structure(t, pgtest.Migrated(t))
	old := pgtest.AtVersion(t, 0)
	every, done := effort.Pick(20, 1), 0
	for version := int64(1); version <= 155; version++ {
		for i, transaction := range pgtest.EarlierMigration(t, version) {
			pgtest.Run(t, old.URL(), transaction)
			if done++; done%every != 0 {
				continue
			}
			t.Run(fmt.Sprintf("%d.%d", version, i), func(t *testing.T) {
				db := old.Copy(t)
				succeeds(t, migrations.Up(t.Context(), db.URL()))
				sameStructure(t, structure(t, db), want)
			})
		}
	}
}

// killSQL ends the session that runs the statement with a given number, counting all that change the schema.
const killSQL = `
CREATE SEQUENCE public.statements;
CREATE FUNCTION public.kill() RETURNS event_trigger LANGUAGE plpgsql AS $$
BEGIN
    IF nextval('public.statements') = 1000000 THEN
        PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60);
    END IF;
END
$$;
CREATE EVENT TRIGGER kill ON ddl_command_end EXECUTE FUNCTION public.kill()`

// killedAtEach kills a migration at its first statement, then at a later one, and so on until it completes. After each kill
// the schema has its earlier version, and a producer can write.
func killedAtEach(t *testing.T, db *pgtest.DB, next func(int) int, migrate func() error) {
	t.Helper()
	const enqueueSQL = `SELECT weir.enqueue('t', $1, 'test', '1', '{}', exporter => 'events')`
	before := schemaVersion(t, db)
	db.Exec(t, killSQL)
	kills := 0
	for n := 1; schemaVersion(t, db) == before; n = next(n) {
		db.Exec(t, `SELECT setval('public.statements', 1000000 - $1)`, n)
		err := migrate()
		killed := one[bool](t, db, `SELECT last_value >= 1000000 FROM public.statements`)
		if killed == (err == nil) {
			t.Fatalf("at statement %d: killed %t, and the error is %v", n, killed, err)
		}
		if killed {
			kills++
		}
		ref := fmt.Sprint(before, "/", n)
		if id := one[int64](t, db, enqueueSQL, ref); id != one[int64](t, db, enqueueSQL, ref) {
			t.Fatalf("after statement %d, a repeat has become a second item", n)
		}
	}
	if kills == 0 {
		t.Fatal("nothing was killed")
	}
	db.Exec(t, `ALTER SEQUENCE public.statements RESTART; DROP FUNCTION public.kill CASCADE; DROP SEQUENCE public.statements`)
	if lost := one[int](t, db, `SELECT count(*) FROM weir.outbox o WHERE NOT EXISTS (SELECT FROM weir.by_identity(o.identity))`); lost > 0 {
		t.Errorf("%d items can't be found by their identity", lost)
	}
}

func TestKilledUpgradeAndRollbackComplete(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	want := structure(t, pgtest.Migrated(t))
	t.Run("previous", func(t *testing.T) {
		each := func(n int) int { return n + 1 }
		db := released(t)
		previous := structure(t, db)
		killedAtEach(t, db, each, func() error { return migrations.Up(t.Context(), db.URL()) })
		sameStructure(t, structure(t, db), want)
		killedAtEach(t, db, each, func() error { return migrations.Down(t.Context(), db.URL()) })
		sameStructure(t, structure(t, db), previous)
	})
	for _, version := range []int64{2, 83} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			db := pgtest.AtVersion(t, version)
			killedAtEach(t, db, func(n int) int { return n + 1 + n/4 }, func() error { return migrations.Up(t.Context(), db.URL()) })
			sameStructure(t, structure(t, db), want)
		})
	}
}

// If an administrator upgrades, the functions of the schema's owner can use all that is new.
func TestUpgradeByAnAdministratorKeepsTheOwner(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.New(t)
	owner := role(t, db, `GRANT CREATE ON DATABASE `+db.Name()+` TO %s`)
	pgtest.UpTo(t, db.URL()+"&role="+strings.Trim(owner, `"`), 62)
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	others := one[string](t, db, `
SELECT concat(string_agg(name, ', '))
  FROM (SELECT relname, relowner FROM pg_class WHERE relnamespace = 'weir'::regnamespace
         UNION ALL
        SELECT proname, proowner FROM pg_proc WHERE pronamespace = 'weir'::regnamespace) o (name, owner)
 WHERE owner <> $1::text::regrole`, owner)
	if others != "" {
		t.Errorf("these have another owner: %s", others)
	}
}
