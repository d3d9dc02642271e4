package docs

import (
	"regexp"
	"strings"
	"testing"
)

// address finds a page of the manual, with or without a heading.
var address = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+(\.\w+)?)?`)

// The pages and headings that messages, alerts and units name exist. Released migrations never change, so they may name
// pages that are gone.
func TestPrintedAddressesExist(t *testing.T) {
	exists := map[string]bool{}
	for _, p := range pages(t) {
		exists[p.path] = true
		for _, anchor := range anchors(p) {
			exists[p.path+"#"+anchor] = true
		}
	}
	for _, suffix := range []string{".go", ".sql", ".html", ".yml", ".yaml", ".service"} {
		files(t, suffix, func(name string, text []byte) error {
			if strings.HasSuffix(name, "_test.go") {
				return nil
			}
			for _, found := range address.FindAllString(string(text), -1) {
				if !exists[found] {
					t.Errorf("%s names %s, which doesn't exist", name, found)
				}
			}
			return nil
		})
	}
}
