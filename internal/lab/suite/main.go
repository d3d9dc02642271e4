// Suite runs go test for the Makefile. It prints failures, the time of slow tests, and every skip.
//
// It also splits the tests in two. make test passes -short, and writes the names of the tests that were skipped to a
// file. make test-all runs exactly those, without -short. So a long test only has to skip itself under -short, as
// pgtest.Long does, and no test can fall between the two.
//
//	suite -leave FILE -- -short ./...
//	suite -finish FILE -skips fail -- -race
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/lab/effort"
)

func main() {
	r := &report{out: os.Stdout}
	leave := flag.String("leave", "", "write the tests that were skipped to this `file`")
	finish := flag.String("finish", "", "run only the tests that this `file` lists")
	times := flag.String("times", "", "write the time of every test to this `file`")
	slow := flag.Duration("slow", 5*time.Second, "print the tests that take this long")
	skips := flag.String("skips", "show", "what to do about a skip that isn't allowed: show or fail")
	parallel := flag.Int("p", 2, "how many packages are tested at once")
	flag.StringVar(&r.module, "module", ".", "run go test in this `folder`")
	flag.Func("allow", "a `file` that lists allowed skips; repeatable", r.allow)
	flag.Parse()
	args := flag.Args()
	r.verbose = slices.Contains(args, "-v")

	var err error
	if *finish != "" {
		err = finishTests(r, *finish, *parallel, args)
	} else {
		err = goTest(r, append([]string{"-p", fmt.Sprint(*parallel)}, args...))
	}
	err = errors.Join(err, r.printTimes(*slow, *times))
	if *leave != "" {
		left := r.leftOut()
		fmt.Printf("\n%d tests are long or need more programs: make test-all runs them.\n", len(left))
		err = errors.Join(err, writeList(*leave, left))
	} else if n := r.printSkips(); n > 0 && *skips == "fail" {
		err = errors.Join(err, fmt.Errorf("%d skips aren't allowed: install what the tests need, or add the skips to .ci/skips with a reason", n))
	}
	r.printFailures()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// finishTests runs the tests that the file lists. Each package gets its own go test, since names repeat among packages.
func finishTests(r *report, file string, parallel int, args []string) error {
	tests, err := readList(file)
	if err != nil {
		return fmt.Errorf("%w: run make test first", err)
	}
	var group errgroup.Group
	group.SetLimit(max(parallel, 1))
	for _, p := range byPackage(tests) {
		group.Go(func() error { return goTest(r, slices.Concat(args, []string{"-run", p.pattern(), p.path})) })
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
