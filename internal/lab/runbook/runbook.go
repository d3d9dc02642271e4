// Package runbook reads the runbook's sections, and the codes of all problems in weir's sources. Its test generates the
// list in docs/runbook.md from both.
package runbook

//go:generate go test . -rewrite

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Section has the steps for one alert.
type Section struct {
	Link string // from the folder docs
	Text string
}

// Sections returns the sections by their alerts. root is the repository's folder.
func Sections(root string) (map[string]Section, error) {
	all := map[string]Section{}
	return all, eachFile(filepath.Join(root, "docs/runbook/*.md"), func(name, text string) {
		for _, part := range strings.Split(text, "\n### ")[1:] {
			alert, steps, _ := strings.Cut(part, "\n\n")
			steps, _, _ = strings.Cut(steps, "\n#")
			all[alert] = Section{Link: "runbook/" + name + "#" + strings.ToLower(alert), Text: steps}
		}
	})
}

var code = regexp.MustCompile(`(?:Code(?::| =) +|\bcode\(\) string \{ return |\b(?:[aA]dd|lost|New)\([^"\n]*)"([a-z]+\.[a-z_]*)"`)

// Codes returns the sorted codes. One whose case is computed ends in a dot.
func Codes(root string) ([]string, error) {
	all := map[string]bool{}
	for _, folder := range []string{"app/*", "app/feature/*", "core/*", "engine/collect/follow", "engine/verify/payers"} {
		err := eachFile(filepath.Join(root, "internal", folder, "*.go"), func(name, text string) {
			usesProblems := strings.Contains(text, "problem.") || strings.Contains(text, "job.") || name == "source.go"
			if strings.HasSuffix(name, "_test.go") || !usesProblems {
				return
			}
			for _, found := range code.FindAllStringSubmatch(text, -1) {
				if !strings.HasPrefix(found[1], "setup.") { // only weir doctor knows those
					all[found[1]] = true
				}
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return slices.Sorted(maps.Keys(all)), nil
}

func eachFile(pattern string, use func(name, text string)) error {
	paths, err := filepath.Glob(pattern)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		use(filepath.Base(path), string(text))
	}
	return err
}
