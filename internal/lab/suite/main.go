// Suite runs go test for the Makefile. It prints each failure as it occurs, and ends with the slow tests, the skips and
// a count.
//
//	suite -skips count -- -short ./...
//	suite -skips fail -allow FILE -- -race ./relay
//	suite -skips fail -only FILE
//	suite -only FILE -changed -until 1800000000
//	suite -share 3/12 -packages ./... -- -race
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/releases"
)

func main() {
	r := &report{out: os.Stdout}
	only := flag.String("only", "", "run only the tests that this `file` lists, and fail if one doesn't exist")
	changed := flag.Bool("changed", false, "instead of the tests of -only, run the other long tests in the files that have changed since the latest release")
	until := flag.Int64("until", 0, "with -changed, stop at this Unix `time`, and name the tests that are left out")
	times := flag.String("times", "", "write the time of every test to this `file`")
	slow := flag.Duration("slow", 5*time.Second, "print the tests that take this long")
	skips := flag.String("skips", "show", "what to do about a skip that isn't allowed: count, show or fail")
	parallel := flag.Int("p", 2, "how many packages are tested at once")
	packages := flag.String("packages", "", "test these `packages`, beside those among the arguments")
	var share share
	flag.Func("share", "run only this `share` of the tests of -packages, such as 3/12", share.set)
	record := flag.String("record", ".ci/test-times", "divide the shares by the times in this `file`")
	flag.StringVar(&r.module, "module", ".", "run go test in this `folder`")
	flag.Func("allow", "a `file` that lists allowed skips; repeatable", r.allow)
	flag.Parse()
	args := flag.Args()
	r.verbose = slices.Contains(args, "-v")

	began := time.Now()
	var list []entry
	if *only != "" {
		var err error
		if list, err = readList(*only); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	env, removeServer, err := pgtest.Prepare(context.Background())
	if err != nil {
		fmt.Fprintln(os.Stderr, "prepare the tests' Postgres:", err)
		os.Exit(1)
	}
	r.env = env
	switch {
	case *changed:
		err = limited(*until, func(ctx context.Context) error {
			return runChanged(ctx, r, changesSince(releases.Latest(), r.module), list, *parallel, args)
		})
	case *only != "":
		err = runListed(context.Background(), r, list, *parallel, args)
	case share.of > 0:
		err = runShare(r, share, *record, strings.Fields(*packages), *parallel, args)
	default:
		err = goTest(context.Background(), r, slices.Concat([]string{"-p", fmt.Sprint(*parallel)}, args, strings.Fields(*packages)))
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

// limited calls run with a context that ends at a Unix time, unless that is 0. It also ends at a signal, which is an error.
func limited(until int64, run func(context.Context) error) error {
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	ctx := interrupted
	if until != 0 {
		var cancel func()
		ctx, cancel = context.WithDeadline(ctx, time.Unix(until, 0))
		defer cancel()
	}
	return errors.Join(run(ctx), context.Cause(interrupted))
}

// runListed runs all tests of a list, however long they take.
func runListed(ctx context.Context, r *report, list []entry, parallel int, args []string) error {
	tests, err := runSelections(ctx, r, selections(list), parallel, args)
	if err != nil {
		return err
	}
	return r.ran(tests)
}

// runSelections gives each package its own go test, since names repeat among packages. It returns the selected tests.
func runSelections(ctx context.Context, r *report, all []selection, parallel int, args []string) (tests []test, err error) {
	list := exec.Command("go", "list", "-m")
	list.Dir = r.module
	module, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list -m: %w", err)
	}
	var group errgroup.Group
	group.SetLimit(max(parallel, 1))
	for _, s := range all {
		tests = append(tests, s.tests(strings.TrimSpace(string(module)))...)
		group.Go(func() error { return goTest(ctx, r, slices.Concat(args, s.args())) })
	}
	return tests, group.Wait()
}

// goTest runs go test. If ctx ends first, that is no error, and the unfinished tests get no result.
func goTest(ctx context.Context, r *report, args []string) error {
	if i := slices.Index(args, "-race"); i >= 0 {
		args = slices.Concat(args[:i], effort.Race(), args[i+1:])
	}
	command := exec.CommandContext(ctx, "go", append([]string{"test", "-json", "-vet=off"}, args...)...)
	command.Dir, command.Stderr = r.module, os.Stderr
	command.Env = append(command.Environ(), r.env...)
	if slices.Contains(args, "-race") {
		command.Env = append(command.Environ(), "CGO_ENABLED=1")
	}
	killRest := func() {}
	if ctx.Done() != nil { // otherwise it stays in this process's group, where Ctrl-C reaches it
		killRest = endAsGroup(command)
		command.WaitDelay = time.Second
	}
	events, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	if err = command.Start(); err == nil {
		if err = errors.Join(r.read(ctx, events), command.Wait()); ctx.Err() != nil {
			killRest()
		}
	}
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("go test: %w", err)
	}
	return nil
}
