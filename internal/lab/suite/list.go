package main

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// test names a test or a subtest. An empty name stands for its package.
type test struct{ Package, Test string }

func (t test) String() string { return strings.TrimSpace(t.Package + " " + t.Test) }

func compare(a, b test) int { return strings.Compare(a.String(), b.String()) }

func readList(file string) (tests []test, err error) {
	text, err := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		path, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		tests = append(tests, test{path, name})
	}
	return tests, err
}

// selection is some of the tests of one package.
type selection struct {
	path  string
	names []string
}

func (s selection) pattern() string { return "^(" + strings.Join(s.names, "|") + ")$" }

// byPackage groups sorted tests. The packages with the most tests come first, so that none of them runs alone at the end.
func byPackage(tests []test) (all []selection) {
	for _, t := range tests {
		if len(all) == 0 || all[len(all)-1].path != t.Package {
			all = append(all, selection{path: t.Package})
		}
		last := &all[len(all)-1]
		last.names = append(last.names, t.Test)
	}
	slices.SortStableFunc(all, func(a, b selection) int { return cmp.Compare(len(b.names), len(a.names)) })
	return all
}
