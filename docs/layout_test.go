package docs

import (
	"go/parser"
	"go/token"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// architecture.md lists every top-level folder with Go files and no other, and leaves the rest to package comments.
func TestLayoutIsComplete(t *testing.T) {
	text, err := os.ReadFile("architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(text), "\n| folders |")
	table, _, _ = strings.Cut(table, "\n\n")
	listed := map[string]bool{".": true}
	for _, cell := range regexp.MustCompile(`(?m)^\|[^|]*`).FindAllString(table, -1) {
		for _, found := range inCode.FindAllStringSubmatch(cell, -1) {
			listed[found[1]] = true
			if info, err := os.Stat(path.Join(root, found[1])); err != nil || !info.IsDir() {
				t.Errorf("there is no folder %s", found[1])
			}
		}
	}
	explained := map[string]bool{}
	files(t, ".go", func(name string, text []byte) error {
		if strings.Contains(name, "testdata/") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.PackageClauseOnly|parser.ParseComments)
		if err == nil {
			explained[path.Dir(name)] = explained[path.Dir(name)] || file.Doc != nil
		}
		return err
	})
	top := regexp.MustCompile(`^(internal/)?[^/]+`)
	for folder, has := range explained {
		if !listed[top.FindString(folder)] {
			t.Errorf("architecture.md lacks %s", top.FindString(folder))
		}
		if !has {
			t.Errorf("%s has no package comment", folder)
		}
	}
}
