package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// event is a line of go test -json.
type event struct {
	test
	Action  string
	Output  string
	Elapsed float64 // seconds
}

// result is how a test or a package has ended: pass, fail or skip.
type result struct {
	event
	allowed string // why its skip is allowed, or ""
}

// allowance allows the skips whose output contains text.
type allowance struct{ text, reason string }

// report collects the results of go test. Only read is safe for concurrent use.
type report struct {
	out        io.Writer
	module     string   // the folder in which go test runs
	env        []string // more variables for it
	verbose    bool
	allowances []allowance

	mu      sync.Mutex
	output  map[test][]string // of the tests that are running
	results []result
}

// allow reads a list of allowed skips.
func (r *report) allow(file string) error {
	list, err := os.ReadFile(file)
	for line := range strings.Lines(string(list)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		text, reason, ok := strings.Cut(line, " | ")
		if !ok {
			return fmt.Errorf("%q: write a part of the skip's message, \" | \", and the reason", line)
		}
		r.allowances = append(r.allowances, allowance{text, reason})
	}
	return err
}

// read follows the output of go test -json to its end. It ignores what comes after ctx has ended.
func (r *report) read(ctx context.Context, events io.Reader) error {
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Action: "build-output", Output: string(line)}
		}
		if ctx.Err() == nil {
			r.add(e)
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (r *report) add(e event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.output == nil {
		r.output = map[test][]string{}
	}
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		if r.verbose || e.Test == "" && e.Output != "PASS\n" && !strings.HasPrefix(e.Output, "?") {
			fmt.Fprint(r.out, e.Output)
		}
		if e.Test != "" && !strings.HasPrefix(e.Output, "=== ") {
			r.output[e.test] = append(r.output[e.test], e.Output)
		}
	case "pass", "fail", "skip":
		r.end(e)
	}
}

// end records a result, and prints the output of what has failed.
func (r *report) end(e event) {
	ended := result{event: e}
	ended.Output = strings.Join(r.output[e.test], "")
	delete(r.output, e.test)
	if e.Action == "fail" && !r.verbose {
		fmt.Fprintf(r.out, "FAILED: %v\n%s", e.test, ended.Output)
		for _, t := range slices.SortedFunc(maps.Keys(r.output), compare) {
			if e.Test == "" && t.Package == e.Package { // a panic or a timeout has cut it off
				fmt.Fprintf(r.out, "--- UNFINISHED: %s\n%s", t.Test, strings.Join(r.output[t], ""))
			}
		}
	}
	for _, a := range r.allowances {
		if e.Action == "skip" && strings.Contains(ended.Output, a.text) {
			ended.allowed = a.reason
		}
	}
	if e.Test != "" || e.Action != "skip" { // a package without tests is skipped
		r.results = append(r.results, ended)
	}
}

// tally counts packages and top-level tests.
type tally struct {
	passed, failed, skipped        int
	packagesPassed, packagesFailed int
}

func (r *report) count() (sum tally) {
	for _, e := range r.results {
		switch {
		case strings.Contains(e.Test, "/"):
		case e.Test == "" && e.Action == "pass":
			sum.packagesPassed++
		case e.Test == "":
			sum.packagesFailed++
		case e.Action == "pass":
			sum.passed++
		case e.Action == "fail":
			sum.failed++
		default:
			sum.skipped++
		}
	}
	return sum
}

// ran returns an error if one of the tests has no result.
func (r *report) ran(tests []test) error {
	for _, t := range tests {
		if !r.hasResult(t) {
			return fmt.Errorf("%v didn't run: correct its name in the list", t)
		}
	}
	return nil
}

func (r *report) hasResult(t test) bool {
	return slices.ContainsFunc(r.results, func(e result) bool { return e.test == t })
}

// printLeftOut names those of the tests that have no result.
func (r *report) printLeftOut(tests []test) {
	left := slices.DeleteFunc(slices.Clone(tests), r.hasResult)
	if len(left) > 0 {
		fmt.Fprintf(r.out, "\nLEFT OUT, since the time is up: %d of %d tests:\n", len(left), len(tests))
	}
	for _, t := range left {
		fmt.Fprintf(r.out, "  %v\n", t)
	}
}

// printTimes prints the slow tests, slowest first, and writes the times of all tests to file, unless that is "".
func (r *report) printTimes(slow time.Duration, file string) error {
	var all strings.Builder
	fmt.Fprintf(r.out, "\nTests that took %v or more:\n", slow)
	for _, e := range slices.SortedStableFunc(slices.Values(r.results), func(a, b result) int { return cmp.Compare(b.Elapsed, a.Elapsed) }) {
		line := fmt.Sprintf("%8.2fs %s %v\n", e.Elapsed, e.Action, e.test)
		if all.WriteString(line); e.Test != "" && e.Elapsed >= slow.Seconds() {
			fmt.Fprint(r.out, line)
		}
	}
	if file == "" {
		return nil
	}
	fmt.Fprintf(r.out, "%s has the time of every test.\n", file)
	return os.WriteFile(file, []byte(all.String()), 0o644)
}

// printSkips prints every skip, and returns the number of those that aren't allowed.
func (r *report) printSkips() (refused int) {
	for _, e := range r.results {
		switch {
		case e.Action != "skip":
		case e.allowed != "":
			fmt.Fprintf(r.out, "skipped, as allowed: %v: %s\n", e.test, e.allowed)
		default:
			refused++
			fmt.Fprintf(r.out, "SKIPPED: %v\n%s", e.test, e.Output)
		}
	}
	return refused
}

func (r *report) printFailures() {
	for _, e := range r.results {
		if e.Action == "fail" {
			fmt.Fprintf(r.out, "FAILED: %v\n", e.test)
		}
	}
}
