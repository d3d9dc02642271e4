package archtest

import (
	"regexp"
	"strings"
	"testing"
)

var audience = regexp.MustCompile(`^Package \w+, for (applications|applications' tests|embedding|weir's own use), `)

// An index of packages shows only the first sentence of each, and a reader must know from it which ones to skip.
func TestPublicPackagesNameTheirAudience(t *testing.T) {
	checked := 0
	for _, p := range packages(t, "./...") {
		if p.Name == "main" || len(p.GoFiles) == 0 || strings.Contains(p.ImportPath+"/", "/internal/") {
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
