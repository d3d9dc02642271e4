package archtest

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// relayHalf has the packages that deliver items, and those that applications import, with the patterns of a ban.
const relayHalf = "./outbox/... ./usage ./inbox ./migrations/... ./machine ./replication/... ./checkpoint " +
	"./relay ./tracing ./exporter/... ./internal/delivery/..."

// Billing stands on the relay, never the reverse. So the relay can be read, built and embedded without billing.
func TestRelayNeedsNoBilling(t *testing.T) {
	const billing = "./internal/billing/..."
	for _, p := range packages(t, append([]string{"-deps"}, strings.Fields(relayHalf)...)...) {
		for _, imported := range p.Imports {
			if matches(billing, imported) && !matches(billing, p.ImportPath) {
				t.Errorf("%s imports %s, and so the relay needs billing: let internal/app hand it what it needs",
					p.ImportPath, imported)
			}
		}
	}
}

// ranks lists all packages, from the lowest, with the patterns of a ban. A package imports only those of its own rank and
// of lower ones. name is the rank's word in the drawing of docs/architecture.md.
var ranks = []struct{ name, packages string }{
	{"base", "./internal/base/..."},
	{"relay", relayHalf + " !./exporter/exportertest !./exporter/*/sandbox/..."},
	{"billing", "./internal/billing/... !./internal/billing/count/counttest"},
	{"trial", "./internal/trial/... ./exporter/*/sandbox/..."},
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
