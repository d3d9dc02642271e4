// Suite runs go test for the Makefile. It prints each failure as it occurs, and ends with the slow tests, the skips and
// a count.
//
//	suite -skips count -- -short ./...
//	suite -skips fail -allow FILE -- -race ./relay
//	suite -skips fail -only FILE
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func main() {
	r := &report{out: os.Stdout}
	only := flag.String("only", "", "run only the tests that this `file` lists, and fail if one doesn't exist")
	times := flag.String("times", "", "write the time of every test to this `file`")
	slow := flag.Duration("slow", 5*time.Second, "print the tests that take this long")
	skips := flag.String("skips", "show", "what to do about a skip that isn't allowed: count, show or fail")
	parallel := flag.Int("p", 2, "how many packages are tested at once")
	flag.StringVar(&r.module, "module", ".", "run go test in this `folder`")
	flag.Func("allow", "a `file` that lists allowed skips; repeatable", r.allow)
	flag.Parse()
	args := flag.Args()
	r.verbose = slices.Contains(args, "-v")

	began := time.Now()
	env, removeServer, err := pgtest.Prepare(context.Background())
	if err != nil {
		fmt.Fprintln(os.Stderr, "prepare the tests' Postgres:", err)
		os.Exit(1)
	}
	r.env = env
	if *only != "" {
		err = runListed(r, *only, *parallel, args)
	} else {
		err = goTest(r, append([]string{"-p", fmt.Sprint(*parallel)}, args...))
	}
	err = errors.Join(err, removeServer(), r.printTimes(*slow, *times))
	if *skips != "count" {
		if n := r.printSkips(); n > 0 && *skips == "fail" {
			err = errors.Join(err, fmt.Errorf("%d skips aren't allowed: install what the tests need, or add the skips to .ci/skips with a reason", n))
		}
	}
	r.printFailures()
	sum := r.count()
	fmt.Println()
	if *skips == "count" && sum.skipped > 0 {
		fmt.Println("The skipped tests are long, or need more programs: make test-all runs them.")
	}
	fmt.Printf("Tests: %d passed, %d failed, %d skipped. Packages: %d passed, %d failed. Time: %v.\n",
		sum.passed, sum.failed, sum.skipped, sum.packagesPassed, sum.packagesFailed, time.Since(began).Round(time.Second))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runListed runs the tests that the file lists. Each package gets its own go test, since names repeat among packages.
func runListed(r *report, file string, parallel int, args []string) error {
	selections, err := readList(file)
	if err != nil {
		return err
	}
	list := exec.Command("go", "list", "-m")
	list.Dir = r.module
	module, err := list.Output()
	if err != nil {
		return fmt.Errorf("go list -m: %w", err)
	}
	var tests []test
	var group errgroup.Group
	group.SetLimit(max(parallel, 1))
	for _, s := range selections {
		tests = append(tests, s.tests(strings.TrimSpace(string(module)))...)
		group.Go(func() error { return goTest(r, slices.Concat(args, s.args())) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return r.ran(tests)
}

func goTest(r *report, args []string) error {
	if i := slices.Index(args, "-race"); i >= 0 {
		args = slices.Concat(args[:i], effort.Race(), args[i+1:])
	}
	command := exec.Command("go", append([]string{"test", "-json", "-vet=off"}, args...)...)
	command.Dir, command.Stderr = r.module, os.Stderr
	command.Env = append(command.Environ(), r.env...)
	if slices.Contains(args, "-race") {
		command.Env = append(command.Environ(), "CGO_ENABLED=1")
	}
	events, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return err
	}
	if err := errors.Join(r.read(events), command.Wait()); err != nil {
		return fmt.Errorf("go test: %w", err)
	}
	return nil
}
