package releases

import (
	"archive/zip"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/migrations"
)

// checkPreviousObjects compares what a rollback restores with the source of the latest release.
func checkPreviousObjects(t *testing.T, old, now build) {
	archive, err := zip.OpenReader(filepath.Join(now.source, "migrations", "previous.zip"))
	must(t, err)
	defer archive.Close()
	released := objects(t, os.DirFS(filepath.Join(old.source, "migrations", "schema")))
	if objects(t, archive) != released {
		t.Error("migrations/previous.zip isn't of the latest release: README.md says how to write it")
	}
	changed := objects(t, os.DirFS(filepath.Join(now.source, "migrations", "schema"))) != released
	if changed && migrations.Latest() == migrations.Previous {
		t.Error("the release's program would take today's objects for older ones: add a numbered step, even an empty one")
	}
}

// objects returns the names and texts of the files with functions, views and triggers.
func objects(t *testing.T, folder fs.FS) string {
	var all strings.Builder
	for _, pattern := range []string{"functions/*/*.sql", "views/*.sql", "triggers/*.sql"} {
		names, err := fs.Glob(folder, pattern)
		must(t, err)
		for _, name := range names {
			text, err := fs.ReadFile(folder, name)
			must(t, err)
			all.WriteString(name + "\n" + string(text))
		}
	}
	return all.String()
}
