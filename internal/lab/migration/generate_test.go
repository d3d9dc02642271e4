package main

import (
	"io"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/migration/schemafile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const base = `
CREATE TABLE weir.a (
    id bigint PRIMARY KEY,
    n  integer CONSTRAINT small CHECK (n < 10)
);
CREATE INDEX a_idx ON weir.a (n);
CREATE TABLE weir.parts (id bigint) PARTITION BY RANGE (id);
CREATE FUNCTION weir.f(x integer) RETURNS boolean RETURN x BETWEEN 1 AND 2 AND x > 0;
CREATE FUNCTION weir.note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NULL; END $$;
CREATE TRIGGER note AFTER INSERT ON weir.a EXECUTE FUNCTION weir.note();
ALTER TABLE weir.a ENABLE ALWAYS TRIGGER note;
CREATE VIEW weir.v AS SELECT id FROM weir.a;
`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// project has one migration, which creates base.
type project struct {
	generator
	db, other *pgtest.DB
}

func newProject(t *testing.T) *project {
	open := func(db *pgtest.DB) *connect.Pool {
		pool, err := connect.Open(t.Context(), db.URL(), 1, nil)
		must(t, err)
		t.Cleanup(pool.Close)
		return pool
	}
	p := &project{db: pgtest.New(t), other: pgtest.New(t)}
	p.generator = generator{next: 2, migrated: open(p.db), empty: open(p.other), out: io.Discard}
	return p
}

const dropSQL = `DROP SCHEMA IF EXISTS weir CASCADE;`

// edit starts afresh, with the schema's source in one file.
func (p *project) edit(t *testing.T, source string) {
	p.dir = t.TempDir()
	p.db.Exec(t, dropSQL+`CREATE SCHEMA weir;`+base)
	p.other.Exec(t, dropSQL)
	must(t, p.write("history/0001_base.sql", "-- +goose Up\nCREATE SCHEMA weir;"+base))
	must(t, p.write("schema/all.sql", source))
}

func (p *project) files(t *testing.T) map[string]string {
	history, files, err := schemafile.Read(p.dir)
	must(t, err)
	maps.Copy(files, history)
	return files
}

// Every kind of change is online, and goose can apply and revert it on a table with rows.
func TestOnlineMigration(t *testing.T) {
	p := newProject(t)
	p.edit(t, strings.NewReplacer(
		"integer CONSTRAINT small CHECK (n < 10)", `integer DEFAULT 3 UNIQUE CONSTRAINT small CHECK (n < 20),
    tag text NOT NULL DEFAULT weir.tag(), -- its label
    b bigint REFERENCES weir.b`,
		"AFTER INSERT", "AFTER UPDATE OF tag",
		"x > 0", "x > 1",
		"SELECT id", "SELECT id, tag",
	).Replace(`
CREATE FUNCTION weir.tag() RETURNS text IMMUTABLE RETURN 'a;b';
CREATE TABLE weir.b (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, tag text DEFAULT weir.tag());
CREATE INDEX b_idx ON weir.b (tag);`+base+`
ALTER TABLE weir.parts ADD CONSTRAINT later CHECK (id > 0) NOT VALID;
CREATE INDEX a_tag_idx ON weir.a (tag);
CREATE VIEW weir.u AS SELECT tag FROM weir.v;
CREATE PROCEDURE weir.p(r weir.b) LANGUAGE sql AS $$ SELECT FROM weir.u $$;
CREATE TRIGGER note AFTER DELETE ON weir.b EXECUTE FUNCTION weir.note();
`))
	must(t, p.generate(t.Context(), "more"))
	files := p.files(t)
	for _, want := range []string{
		"-- +goose NO TRANSACTION",
		"CREATE INDEX CONCURRENTLY a_tag_idx",
		"CREATE UNIQUE INDEX CONCURRENTLY a_n_key",
		"REFERENCES weir.b(id) NOT VALID",
		"CHECK (n < 20) NOT VALID",
		"VALIDATE CONSTRAINT small",
		"REVOKE ALL ON ROUTINE weir.tag() FROM PUBLIC",
	} {
		if !strings.Contains(files["0002_more.sql"], want) {
			t.Errorf("want %s in:\n%s", want, files["0002_more.sql"])
		}
	}
	if !strings.Contains(files["tables/a.sql"], "-- its label") {
		t.Errorf("a comment is lost:\n%s", files["tables/a.sql"])
	}

	p.db.Exec(t, dropSQL)
	db := stdlib.OpenDBFromPool(p.db.Pool())
	defer db.Close()
	provider, err := goose.NewProvider(goose.DialectPostgres, db, os.DirFS(p.dir+"/history"))
	must(t, err)
	_, err = provider.UpByOne(t.Context())
	must(t, err)
	p.db.Exec(t, `INSERT INTO weir.a VALUES (1, 1); GRANT USAGE ON SCHEMA weir TO PUBLIC; GRANT SELECT ON weir.v TO pg_monitor`)
	_, err = provider.UpByOne(t.Context())
	must(t, err)

	p.other.Exec(t, dropSQL)
	must(t, p.generate(t.Context(), "again"))
	if paths := schemafile.Differing(files, p.files(t)); len(paths) > 0 {
		t.Errorf("a second run has changed %q", paths)
	}
	_, err = provider.Down(t.Context())
	must(t, err)
	p.db.Exec(t, `SET LOCAL ROLE pg_monitor; SELECT id FROM weir.v`)
}

// What can't be done safely is refused with advice, and no file changes.
func TestRefusals(t *testing.T) {
	p := newProject(t)
	for source, advice := range map[string]string{
		strings.Replace(base, "a_idx", "b_idx", 1):              "RENAME",
		strings.Replace(base, "x integer", "x bigint", 1):       "weir.f(integer) is removed",
		strings.Replace(base, "n  integer", "n bigint", 1):      "another type",
		strings.Replace(base, "a (n)", "a (n, id)", 1):          "another name",
		strings.Replace(base, "SELECT id", "SELECT n", 1):       "by hand",
		base + `ALTER TABLE weir.a ADD x int NOT NULL`:          "give it a default",
		base + `ALTER TABLE weir.a ADD x real DEFAULT random()`: "rewrite weir.a",
		base + `ALTER TABLE weir.a ADD EXCLUDE (n WITH =)`:      "ADD CONSTRAINT",
		base + `ALTER TABLE weir.a ADD UNIQUE (n) DEFERRABLE`:   "a_n_key",
		base + `CREATE INDEX ON weir.parts (id)`:                "ON ONLY",
		base + `INSERT INTO weir.a VALUES (1)`:                  "write data",
		base + `CREATE TABLE weir.b AS SELECT 1 AS n`:           "write data",
		base + `CREATE TABLE weir.b (`:                          "all.sql",
		base + `-- a last word`:                                 "would lose",
	} {
		p.edit(t, source)
		before := p.files(t)
		err := p.generate(t.Context(), "refused")
		if err == nil || !strings.Contains(err.Error(), advice) || !maps.Equal(before, p.files(t)) {
			t.Errorf("want %q and unchanged files, got %v", advice, err)
		}
	}
}

// Edits are discarded only on request.
func TestOverwrite(t *testing.T) {
	p := newProject(t)
	edited := strings.Replace(base, "x > 0", "x > 1", 1)
	p.edit(t, edited)
	if err := p.generate(t.Context(), ""); err == nil || p.files(t)["all.sql"] != edited {
		t.Errorf("without a name: want an error and the edit, got %v", err)
	}
	p.edit(t, edited)
	must(t, p.generate(t.Context(), overwrite))
	if got := p.files(t)["functions/f.sql"]; !strings.Contains(got, "x > 0") {
		t.Errorf("got %s", got)
	}
}

// A function stays in the folder in which its author has put it.
func TestFunctionKeepsItsFolder(t *testing.T) {
	p := newProject(t)
	p.edit(t, base)
	must(t, p.write("schema/functions/outbox/g.sql", `CREATE FUNCTION weir.g() RETURNS integer RETURN 1;`))
	must(t, p.generate(t.Context(), "more"))
	files := p.files(t)
	if !strings.Contains(files["functions/outbox/g.sql"], "weir.g()") || files["functions/g.sql"] != "" {
		t.Errorf("the function has moved: %q", files)
	}
}

func TestWeirsFilesAreAccepted(t *testing.T) {
	_, files, err := schemafile.Read("../../../migrations")
	must(t, err)
	must(t, checkStatements(files))
}
