package config_test

import (
	"flag"
	"os"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
)

var update = flag.Bool("update", false, "write reference.md")

// The reference is what the comments say, for every setting.
func TestReference(t *testing.T) {
	table := config.Table(config.Rows(t, lanes.Types()))
	if *update {
		if err := os.WriteFile("reference.md", []byte(table), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if config.Reference() != table {
		t.Error("reference.md isn't what the comments say: run go generate ./internal/app/config")
	}
}
