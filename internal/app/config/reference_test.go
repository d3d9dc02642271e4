package config_test

import (
	"flag"
	"os"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
)

var update = flag.Bool("update", false, "write reference.txt and the manual's page")

// The reference is what the comments say, for every setting.
func TestReference(t *testing.T) {
	table := config.Table(config.Rows(t, lanes.Types()))
	const page = "../../../docs/reference/settings.md"
	if *update {
		for _, path := range []string{"reference.txt", page} {
			if err := os.WriteFile(path, []byte(table), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		return
	}
	written, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if config.Reference() != table || string(written) != table {
		t.Error("reference.txt or settings.md isn't what the comments say: run go generate ./internal/app/config")
	}
}
