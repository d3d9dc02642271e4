// Package runbook reads the runbook's sections, for the tests that follow its steps.
package runbook

import (
	"os"
	"path/filepath"
	"strings"
)

// Section has the steps for one alert, or for some families of problems.
type Section struct {
	Anchor string // of its heading
	Text   string
}

// Sections returns the sections by their alerts and families. root is the repository's folder.
func Sections(root string) (map[string]Section, error) {
	page, err := os.ReadFile(filepath.Join(root, "docs/runbook.md"))
	all := map[string]Section{}
	for _, part := range strings.Split(string(page), "\n### ")[1:] {
		heading, steps, _ := strings.Cut(part, "\n\n")
		heading = strings.ReplaceAll(heading, "`", "")
		steps, _, _ = strings.Cut(steps, "\n#")
		for name := range strings.SplitSeq(heading, " and ") {
			all[name] = Section{Anchor: strings.ReplaceAll(strings.ToLower(heading), " ", "-"), Text: steps}
		}
	}
	return all, err
}
