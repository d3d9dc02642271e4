package config_test

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/destinations"
)

var update = flag.Bool("update", false, "write reference.txt and the manual's page")

// The reference is what the comments say, for every setting.
func TestReference(t *testing.T) {
	rows := config.Rows(t, destinations.Types())
	table := config.Table(rows)
	manual := config.Page(rows)
	for _, r := range rows {
		for _, name := range []string{r.Path, r.Variable} {
			if name != "" && !strings.Contains(manual, "`"+name+"`") {
				t.Errorf("a search for %s finds nothing in settings.md", name)
			}
		}
	}
	const page = "../../../docs/reference/settings.md"
	if *update {
		for path, text := range map[string]string{"reference.txt": table, page: manual} {
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		return
	}
	written, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if config.Reference() != table || string(written) != manual {
		t.Error("reference.txt or settings.md isn't what the comments say: run go generate ./internal/app/config")
	}
}
