package main

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// test names a test or a subtest. An empty name stands for its package.
type test struct{ Package, Test string }

func (t test) String() string { return strings.TrimSpace(t.Package + " " + t.Test) }

func compare(a, b test) int { return strings.Compare(a.String(), b.String()) }

// selection is some tests of one package, which one go test runs.
type selection struct {
	folder string // such as ./relay
	race   bool
	names  []string
}

// args returns the arguments of go test.
func (s selection) args() []string {
	args := []string{"-run", "^(" + strings.Join(s.names, "|") + ")$"}
	if s.race {
		args = append(args, "-race")
	}
	return append(args, s.folder)
}

// tests returns the tests as go test names them in a module.
func (s selection) tests(module string) (tests []test) {
	for _, name := range s.names {
		tests = append(tests, test{Package: path.Join(module, s.folder), Test: name})
	}
	return tests
}

// entry is a line of a list.
type entry struct {
	folder, name string
	race         bool
}

// readList reads a file with lines such as "./relay TestTwoRelays -race".
func readList(file string) (all []entry, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		test, race := strings.CutSuffix(line, " -race")
		fields := strings.Fields(test)
		if len(fields) != 2 {
			return nil, fmt.Errorf(`%s: %q: write a package's folder, a test's name, and perhaps -race`, file, line)
		}
		all = append(all, entry{folder: fields[0], name: fields[1], race: race})
	}
	return all, nil
}

// selections groups tests by their packages, which keep the order in which they first appear.
func selections(list []entry) (all []selection) {
	for _, e := range list {
		i := slices.IndexFunc(all, func(s selection) bool { return s.folder == e.folder && s.race == e.race })
		if i < 0 {
			i = len(all)
			all = append(all, selection{folder: e.folder, race: e.race})
		}
		all[i].names = append(all[i].names, e.name)
	}
	return all
}
