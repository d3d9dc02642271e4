package stripe

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// A code that isn't listed would be "other" in the metrics.
func TestCodesAreListed(t *testing.T) {
	stated := regexp.MustCompile(`(?:[pP]roblemf\(|postpone\(|exporter\.Outcome\{[^}]*Code: |^\s+Code: )"([a-z0-9_]+)"`)
	listed, found := (&Exporter{}).Codes(), 0
	for _, source := range sources(t, "*.go", "../../internal/base/payload/*.go", "../../internal/delivery/stripe/account/*.go") {
		text, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range stated.FindAllStringSubmatch(string(text), -1) {
			found++
			if code := match[1]; code != "no_" && !slices.Contains(listed, code) {
				t.Errorf("%s: the code %s is not in codes", source, code)
			}
		}
	}
	if found < 20 {
		t.Errorf("found few codes in the sources: %d", found)
	}
}
