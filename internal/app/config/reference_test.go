package config_test

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
)

var update = flag.Bool("update", false, "write reference.md, and the tables of docs/configuration.md")

// The reference is what the comments say, for every setting, and so is the end of docs/configuration.md.
func TestReference(t *testing.T) {
	const docs, mark = "../../../docs/configuration.md", "<!-- go generate ./internal/app/config writes the rest -->\n"
	rows := config.Rows(t, lanes.Types())
	table, page := config.Table(rows), config.Page(t, rows)
	text, err := os.ReadFile(docs)
	if err != nil {
		t.Fatal(err)
	}
	before, got, found := strings.Cut(string(text), mark)
	if !found {
		t.Fatalf("%s lacks the line %q", docs, mark)
	}
	if *update {
		for file, text := range map[string]string{"reference.md": table, docs: before + mark + page} {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		return
	}
	if config.Reference() != table {
		t.Error("reference.md isn't what the comments say: run go generate ./internal/app/config")
	}
	if got != page {
		t.Errorf("%s doesn't hold the reference: run go generate ./internal/app/config", docs)
	}
}
