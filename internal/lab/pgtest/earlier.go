package pgtest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pressly/goose/v3"

	"github.com/weir-relay/weir/internal/base/connect"
)

// AtVersion creates a database with an earlier version of weir's schema, and drops it when the test ends.
func AtVersion(t testing.TB, version int64) *DB {
	t.Helper()
	db := New(t)
	UpTo(t, db.URL(), version)
	return db
}

// UpTo installs an earlier version of weir's schema, as the role of url.
func UpTo(t testing.TB, url string, version int64) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("pgtest: install version %d: %v", version, err)
		}
	}
	pool, err := connect.Open(t.Context(), url, 2, nil)
	must(err)
	defer pool.Close()
	db := pool.DB()
	defer db.Close()
	_, err = db.ExecContext(t.Context(), `CREATE SCHEMA weir`)
	must(err)
	history, err := findHistory()
	must(err)
	provider, err := goose.NewProvider(goose.DialectPostgres, db, os.DirFS(history), goose.WithTableName("weir.migrations"))
	must(err)
	_, err = provider.UpTo(t.Context(), version)
	must(err)
	_, err = db.ExecContext(t.Context(), `REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC`) // as weir migrate up did
	must(err)
}

// packageFolder is where a test begins, before its TestMain may go elsewhere.
var packageFolder, _ = os.Getwd()

// findHistory returns the folder of the numbered migrations.
func findHistory() (string, error) {
	for dir := packageFolder; ; dir = filepath.Dir(dir) {
		history := filepath.Join(dir, "migrations", "history")
		if _, err := os.Stat(history); err == nil || dir == filepath.Dir(dir) {
			return history, err
		}
	}
}
