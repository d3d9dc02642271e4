package archtest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var audience = regexp.MustCompile(`^Package \w+, for (applications|applications' tests|embedding), `)

// An index of packages shows only the first sentence of each, and a reader must know from it which ones to skip.
func TestPublicPackagesNameTheirAudience(t *testing.T) {
	checked := 0
	for _, p := range packages(t, "./...") {
		hasCode := slices.ContainsFunc(p.GoFiles, func(file string) bool { return file != "doc.go" })
		if p.Name == "main" || !hasCode || strings.Contains(p.ImportPath+"/", "/internal/") {
			continue
		}
		checked++
		if !audience.MatchString(p.Doc) {
			t.Errorf("%s: make the package internal, or begin its comment like %s, not %q", p.ImportPath, audience, p.Doc)
		}
	}
	if checked < 10 {
		t.Errorf("found %d public packages only", checked)
	}
}
