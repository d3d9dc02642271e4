package config_test

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
)

var update = flag.Bool("update", false, "write reference.md, and the same table in docs/configuration.md")

// The reference is what the comments say, for every setting, and docs/configuration.md quotes it.
func TestReference(t *testing.T) {
	const docs = "../../../docs/configuration.md"
	want := config.Table(t, lanes.Types())
	text, err := os.ReadFile(docs)
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		before, old, _ := strings.Cut(string(text), "| Key | Environment |")
		if _, after, more := strings.Cut(old, "\n\n"); more {
			old = "\n" + after
		} else {
			old = ""
		}
		for file, text := range map[string]string{"reference.md": want, docs: before + want + old} {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		return
	}
	if config.Reference() != want {
		t.Error("reference.md isn't what the comments say: run go generate ./internal/app/config")
	}
	if !strings.Contains(string(text), want) {
		t.Errorf("%s doesn't hold the reference: run go generate ./internal/app/config", docs)
	}
}
