package main

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/licences"
)

// Who passes weir on passes on the licences of all that is in it.
func TestNoLicenceIsMissing(t *testing.T) {
	all, err := packages(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(all) < 50 {
		t.Errorf("weir is linked with %d packages only", len(all))
	}
	text := "\n" + licences.Text
	missing := map[string]bool{"Go's standard library": true}
	for _, p := range all {
		missing[p.Module.Path] = true
	}
	for name := range missing {
		if !strings.Contains(text, "\n"+name+"\n") {
			t.Errorf("%s is missing: run make licences", name)
		}
	}
}
