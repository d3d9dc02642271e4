package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// This file divides tests among machines, by their recorded times.
//
// Invariant: each test runs in exactly one share, whatever the record says. A share runs some long tests of a package by
// name. One share instead runs the package without the long tests of the others, so it has every test that nobody named.

// share is one of several equal parts of the tests. The zero value stands for all of them.
type share struct{ number, of int }

func (s *share) set(text string) error {
	if _, err := fmt.Sscanf(text+"\n", "%d/%d\n", &s.number, &s.of); err != nil || s.number < 1 || s.number > s.of {
		return errors.New("write a share and the number of shares, as in 3/12")
	}
	return nil
}

// The seconds that are assumed for a long test without a recorded time, and for building and starting a package's tests.
const (
	unrecordedSeconds = 5
	packageSeconds    = 5
)

// load is a long test, or with an empty name, all other tests of its package.
type load struct {
	test
	seconds float64
}

// readRecord reads a file with lines such as "12 example.com/relay TestTwoRelays".
func readRecord(file string) (map[test]float64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	record := map[test]float64{}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		var l load
		if _, err := fmt.Sscan(line, &l.seconds, &l.Package, &l.Test); err != nil || l.seconds < 0 {
			return nil, fmt.Errorf("%s: %q: write seconds, a package and a test, or run .ci/record-times", file, line)
		}
		record[l.test] = l.seconds
	}
	return record, nil
}

// loadsOf returns all tests of some packages, in an order that is the same on each machine.
func loadsOf(module string, packages []string, record map[test]float64) (all []load, err error) {
	list := exec.Command("go", append([]string{"list", "-find", "-buildvcs=false", "-f", "{{.ImportPath}} {{.Dir}}"}, packages...)...)
	list.Dir = module
	list.Stderr = os.Stderr
	found, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	recorded := slices.SortedFunc(maps.Keys(record), compare) // a sum of floats depends on its order
	for line := range strings.Lines(string(found)) {
		path, folder, _ := strings.Cut(strings.TrimSpace(line), " ")
		byFile, err := longTests(folder)
		if err != nil {
			return nil, err
		}
		long := slices.Concat(slices.Collect(maps.Values(byFile))...)
		slices.Sort(long)
		rest := load{Package: path, seconds: packageSeconds}
		for _, t := range recorded {
			if t.Package == path && !slices.Contains(long, t.Test) {
				rest.seconds += record[t]
			}
		}
		all = append(all, rest)
		for _, name := range slices.Compact(long) {
			l := load{Package: path, Test: name, seconds: unrecordedSeconds}
			if seconds, ok := record[l.test]; ok {
				l.seconds = seconds
			}
			all = append(all, l)
		}
	}
	return all, nil
}

// divide cuts the loads into stretches of about equal time, so that a share has few packages to build. It returns those
// of this share, and those of the others.
func (s share) divide(all []load) (own, others []test) {
	var total, before float64
	for _, l := range all {
		total += l.seconds
	}
	for _, l := range all {
		middle := (before + l.seconds/2) / total
		before += l.seconds
		if min(int(middle*float64(s.of))+1, s.of) == s.number {
			own = append(own, l.test)
		} else {
			others = append(others, l.test)
		}
	}
	return own, others
}

// runShare gives each package of a share its own go test.
func runShare(r *report, s share, recordFile string, packages []string, parallel int, args []string) error {
	record, err := readRecord(recordFile)
	if err != nil {
		return err
	}
	all, err := loadsOf(r.module, packages, record)
	if err != nil {
		return err
	}
	own, others := s.divide(all)
	var group errgroup.Group
	group.SetLimit(max(parallel, 1))
	for i, t := range own {
		if i > 0 && own[i-1].Package == t.Package {
			continue
		}
		choice := []string{"-run", pattern(own, t.Package)}
		if t.Test == "" { // a package's first load is its rest
			choice = []string{"-skip", pattern(others, t.Package)}
		}
		group.Go(func() error {
			return goTest(context.Background(), r, slices.Concat(args, choice, []string{t.Package}))
		})
	}
	return group.Wait()
}

// pattern returns a regular expression for those of the tests that are in a package.
func pattern(tests []test, path string) string {
	var names []string
	for _, t := range tests {
		if t.Package == path {
			names = append(names, t.Test)
		}
	}
	return "^(" + strings.Join(names, "|") + ")$"
}
