package docs

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// htmlAnchor finds an anchor that stands in for a heading that has moved.
var htmlAnchor = regexp.MustCompile(`<a id="([^"]+)">`)

// Installed programs and alert rules keep printing their addresses, so those pages and headings must stay.
func TestPrintedAddressesExist(t *testing.T) {
	list, err := os.ReadFile("testdata/addresses.txt")
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{}
	for _, p := range pages(t) {
		exists[p.path] = true
		for _, anchor := range anchors(p) {
			exists[p.path+"#"+anchor] = true
		}
		for _, found := range htmlAnchor.FindAllStringSubmatch(p.text(), -1) {
			exists[p.path+"#"+found[1]] = true
		}
	}
	for line := range strings.Lines(string(list)) {
		address := strings.TrimSpace(line)
		if !strings.HasPrefix(address, "#") && !exists[address] {
			t.Errorf("a release prints %s: keep it, at least as a pointer to the new place", address)
		}
	}
}
