package stripe

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The package's documentation names every reason for which it quarantines an item.
func TestDocNamesEveryReason(t *testing.T) {
	doc, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	code := regexp.MustCompile(`roblemf\(\s*"([a-z_]+)"|exporter\.Quarantined, exporter\.\w+, machine\.\w+, "([a-z_]+)"`)
	var found []string
	for _, file := range sources(t, "../../internal/base/payload/*.go", "../../internal/delivery/stripe/account/*.go", "cancel.go", "combinations.go", "classify.go", "outcomes.go") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range code.FindAllStringSubmatch(string(text), -1) {
			found = append(found, m[1]+m[2])
		}
	}
	if len(found) < 20 {
		t.Fatalf("only %q: the pattern finds too little", found)
	}
	for _, reason := range found {
		family := strings.HasPrefix(reason, "no_") || strings.HasSuffix(reason, "_invalid")
		if !family && !strings.Contains(string(doc), reason) {
			t.Errorf("doc.go doesn't name %s", reason)
		}
	}
	for _, reason := range []string{"feature_buffered", "attribution_unresolved", "original_ineligible", "feature_unmapped", "no_customer", "no_account",
		"mode_mismatch", "account_mismatch", "period_buffered", "timestamp_window"} {
		if !slices.Contains(found, reason) {
			t.Errorf("nothing is quarantined as %s", reason)
		}
	}
}

// sources returns the files that match the patterns, without tests.
func sources(t *testing.T, patterns ...string) (files []string) {
	t.Helper()
	for _, pattern := range patterns {
		matched, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, matched...)
	}
	return slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") })
}
