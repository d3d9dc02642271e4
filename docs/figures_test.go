package docs

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The README's headline figures are those of performance.md, so that a figure has one value.
func TestHeadlineFigures(t *testing.T) {
	readme, err := os.ReadFile(root + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	measured, err := os.ReadFile("reference/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(readme), "\n## How fast it is\n")
	section, _, _ = strings.Cut(section, "\n## ")
	figures := regexp.MustCompile(`\d[\d.,]* (ms|cores|MiB|items)`).FindAllString(section, -1)
	if len(figures) < 3 {
		t.Fatalf("found few figures in the README: %q", figures)
	}
	for _, figure := range figures {
		if !regexp.MustCompile(`[ *]` + regexp.QuoteMeta(figure)).Match(measured) {
			t.Errorf("the README says %s, and performance.md doesn't", figure)
		}
	}
}
