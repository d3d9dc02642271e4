package archtest

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// ranks lists all packages, from the lowest, with the patterns of a ban. A package imports only those of its own rank and
// of lower ones. name is the rank's word in the drawing of docs/architecture.md.
var ranks = []struct{ name, packages string }{
	{"base", "./internal/base/..."},
	{"outbox", "./outbox/... ./usage ./inbox ./migrations/..."},
	{"rows", "./internal/rows/..."},
	{"machine", "./machine"},
	{"exporter", "./exporter"},
	{"core", "./internal/core/..."},
	{"engine", "./internal/engine/... !./internal/billing/count/counttest ./replication/... ./checkpoint"},
	{"relay", "./relay ./tracing ./internal/providers/..."},
	{"exporter/*", "./exporter/*/... !./exporter/exportertest"},
	{"trial", "./internal/trial/..."},
	{"app", "./internal/app/..."},
	{"weir", "./ ./cmd/... ./weirtest ./exporter/exportertest ./examples/..."},
	{"lab", "./internal/lab/... ./internal/billing/count/counttest ./deploy ./docs/..."},
}

// rankOf returns -1 for a package that has no rank.
func rankOf(name string) int {
	return slices.IndexFunc(ranks, func(r struct{ name, packages string }) bool { return matches(r.packages, name) })
}

func TestImportsLeadDown(t *testing.T) {
	for _, p := range packages(t, "./...") {
		own := rankOf(p.ImportPath)
		if own < 0 {
			t.Errorf("%s has no rank", p.ImportPath)
			continue
		}
		for _, imported := range p.Imports {
			if other := rankOf(imported); other > own {
				t.Errorf("%s (%s) imports %s, which stands above it (%s)", p.ImportPath, ranks[own].name, imported, ranks[other].name)
			}
		}
	}
}

func TestRanksAreDrawn(t *testing.T) {
	page, err := os.ReadFile("../../../docs/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	_, layers, _ := strings.Cut(string(page), "## Layers")
	var drawn, want []string
	for line := range strings.Lines(strings.TrimSpace(strings.Split(layers, "```")[1])) {
		drawn = append(drawn, strings.TrimRight(strings.Fields(line)[0], ",;"))
	}
	for _, r := range slices.Backward(ranks) {
		want = append(want, r.name)
	}
	if !slices.Equal(drawn, want) {
		t.Errorf("architecture.md draws the layers %v, want %v", drawn, want)
	}
}
