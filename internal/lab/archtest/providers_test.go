package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// knowProviders lists the folders and files that may ask which provider a lane has.
var knowProviders = []string{
	"exporter",
	"internal/app/lanes",
	"internal/delivery/provider",
	"internal/lab",
	"internal/trial",
	"internal/app/config/providers.go", // it stands below package lanes, and describes the types' settings
	"outbox/validate.go",               // a producer has no settings, and knows only the default lane's name
}

var asksForProvider = regexp.MustCompile(`(==|!=|case) "(?i:stripe|metronome)"|\.\(\*(stripe|metronome)\.\w+\)`)

func TestOnlyLaneTypesNameProviders(t *testing.T) {
	for _, p := range packages(t, "./...") {
		for _, file := range p.GoFiles {
			name := strings.TrimPrefix(p.ImportPath, module) + "/" + file
			if slices.ContainsFunc(knowProviders, func(root string) bool { return within(name, root) }) {
				continue
			}
			source, err := os.ReadFile(filepath.Join(p.Dir, file))
			if err != nil {
				t.Fatal(err)
			}
			for _, found := range asksForProvider.FindAll(source, -1) {
				t.Errorf("%s: %s: add what you need to know to provider.Provider, or ask package lanes", name, found)
			}
		}
	}
}
