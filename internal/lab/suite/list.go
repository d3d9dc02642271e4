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
	after        []string // if set, the test runs only after a change in one of these folders
}

// readList reads a file with lines such as "./relay TestTwoRelays -race" and "./cli TestKafkaPage after ./kafka".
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
		test, after, _ := strings.Cut(line, " after ")
		test, race := strings.CutSuffix(test, " -race")
		fields := strings.Fields(test)
		if len(fields) != 2 {
			return nil, fmt.Errorf(`%s: %q: write a package's folder, a test's name, perhaps -race, and perhaps "after" with folders`, file, line)
		}
		all = append(all, entry{folder: fields[0], name: fields[1], race: race, after: strings.Fields(after)})
	}
	return all, nil
}

// choose divides a list into the tests that have to run, and those whose folders are unchanged.
func choose(list []entry, c changes) (due, spared []entry) {
	for _, e := range list {
		if len(e.after) == 0 || c.mayTouch(e.after) {
			due = append(due, e)
		} else {
			spared = append(spared, e)
		}
	}
	return due, spared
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
