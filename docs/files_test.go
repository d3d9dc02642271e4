// Package docs holds weir's documents. It has only tests, which compare them with the code.
package docs

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
)

const root = ".."

// files reads the files of the repository whose names end in suffix, and names them by their paths from its root.
func files(t *testing.T, suffix string, read func(name string, text []byte) error) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (strings.HasPrefix(entry.Name(), ".") && name != "." || name == "bin"):
			return fs.SkipDir
		case entry.IsDir() || !strings.HasSuffix(name, suffix):
			return nil
		}
		text, err := os.ReadFile(path.Join(root, name))
		if err != nil {
			return err
		}
		return read(name, text)
	})
	if err != nil {
		t.Fatal(err)
	}
}
