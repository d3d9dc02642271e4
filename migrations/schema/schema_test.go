package schema_test

import (
	"path"
	"slices"
	"testing"

	"github.com/weir-relay/weir/internal/lab/migration/schemafile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func migrated(t *testing.T) *pgtest.DB {
	db := pgtest.Migrated(t)
	db.Vet(t)
	return db
}

func TestFilesAreTheMigratedSchema(t *testing.T) {
	steps, files, err := schemafile.Read("..")
	must(t, err)
	objects, err := schemafile.Objects(t.Context(), migrated(t).Pool(), "")
	must(t, err)
	want := schemafile.Format(steps, files, objects)
	if paths := schemafile.Differing(files, want); len(paths) > 0 {
		t.Errorf("%q differ from what the migrations create.\n%s", paths, schemafile.Advice)
	}
}

func TestEachFunctionHasASubject(t *testing.T) {
	_, files, err := schemafile.Read("..")
	must(t, err)
	for file := range files {
		if path.Dir(file) == "functions" {
			t.Errorf("move %s into the folder of its subject: doc.go lists them", file)
		}
	}
}

// The files simplify what Postgres prints, and take views from the migrations' text. Neither may change their meaning.
func TestFilesCreateTheMigratedSchema(t *testing.T) {
	_, files, err := schemafile.Read("..")
	must(t, err)
	db := pgtest.New(t)
	must(t, schemafile.Load(t.Context(), db.Pool(), files))
	got, err := migrations.Parts(t.Context(), db.Pool())
	must(t, err)
	reference := migrated(t)
	reference.Exec(t, schemafile.ReparseSQL)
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
