package schema_test

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

var update = flag.Bool("update", false, "rewrite the files from a migrated database")

func TestMain(m *testing.M) { pgtest.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// read returns the text of the files that match the patterns, by their paths.
func read(t *testing.T, patterns ...string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, pattern := range patterns {
		paths, err := filepath.Glob(pattern)
		must(t, err)
		for _, path := range paths {
			text, err := os.ReadFile(path)
			must(t, err)
			files[path] = string(text)
		}
	}
	return files
}

func schemaFiles(t *testing.T) map[string]string {
	return read(t, "*.sql", "tables/*", "views/*", "functions/*", "triggers/*")
}

func migrated(t *testing.T) *pgtest.DB {
	db := pgtest.Migrated(t)
	db.Vet(t)
	return db
}

func TestFilesAreTheMigratedSchema(t *testing.T) {
	s := source{above: map[string]string{}, beside: map[string]string{}, views: map[string]string{}}
	steps, files := read(t, "../*.sql"), schemaFiles(t)
	for _, path := range slices.Sorted(maps.Keys(steps)) {
		s.readMigration(steps[path])
	}
	for _, text := range files {
		s.read(text)
	}

	tx, err := migrated(t).Pool().Begin(t.Context())
	must(t, err)
	defer tx.Rollback(t.Context()) //nolint:errcheck // it only reads
	_, err = tx.Exec(t.Context(), `SET LOCAL TimeZone = 'UTC'; SET LOCAL search_path = pg_catalog`)
	must(t, err)
	const query = "testdata/objects.sql"
	rows, err := tx.Query(t.Context(), read(t, query)[query])
	must(t, err)
	objects, err := pgx.CollectRows(rows, pgx.RowToStructByPos[object])
	must(t, err)

	want := render(objects, s)
	for path := range files {
		if _, exists := want[path]; !exists && *update {
			must(t, os.Remove(path))
		} else if !exists {
			t.Errorf("the migrations don't create %s: run go test ./migrations/schema -update", path)
		}
	}
	for path, text := range want {
		if *update {
			must(t, os.MkdirAll(filepath.Dir(path), 0o755))
			must(t, os.WriteFile(path, []byte(text), 0o644))
		} else if files[path] != text {
			t.Errorf("%s is out of date: run go test ./migrations/schema -update. The migrations create:\n%s", path, text)
		}
	}
}

// The files simplify what Postgres prints, and take views from the migrations' text. Neither may change their meaning.
func TestFilesCreateTheMigratedSchema(t *testing.T) {
	db, files := pgtest.New(t), schemaFiles(t)
	db.Exec(t, `CREATE SCHEMA weir`)
	for len(files) > 0 { // a file may have to wait for those that it depends on
		failed := map[string]error{}
		for path, text := range files {
			if _, err := db.Pool().Exec(t.Context(), "SET LOCAL check_function_bodies = off;\n"+text); err != nil {
				failed[path] = err
			}
		}
		if len(failed) == len(files) {
			t.Fatalf("these files don't run: %v", failed)
		}
		maps.DeleteFunc(files, func(path, _ string) bool { return failed[path] == nil })
	}
	got, err := migrations.Parts(t.Context(), db.Pool())
	must(t, err)
	reference := migrated(t)
	// Postgres prints a BETWEEN in a RETURN body with parentheses that it drops when it reads them back.
	reference.Exec(t, `DO $$ BEGIN EXECUTE (
		SELECT coalesce(string_agg(pg_get_functiondef(oid), ';'), '') FROM pg_proc WHERE pronamespace = 'weir'::regnamespace AND prosqlbody IS NOT NULL);
	END $$`)
	want, err := migrations.Parts(t.Context(), reference.Pool())
	must(t, err)
	for _, p := range want {
		if !slices.Contains(got, p) {
			t.Errorf("only the migrations create %s: %s", p.Name, p.Statement)
		}
	}
	for _, p := range got {
		if !slices.Contains(want, p) {
			t.Errorf("only the files create %s: %s", p.Name, p.Statement)
		}
	}
}
