// Package releases checks weir's two promises against each release: programs that were written for the release keep
// working, and its data opens whole. It has only tests.
//
// They build the releases from git's history, and run only if WEIR_TEST_APIDIFF is the path of the program
// golang.org/x/exp/cmd/apidiff. allowed.txt lists the breaks that remain.
package releases

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// first is the first release. Its commands have no tokens, and its relays remove no items.
const first = "77ac999"

// second is the first release that counts usage. It learns no billing periods, and gives its database no name.
const second = "df61312"

// fourth is the first release that has weir init.
const fourth = "b39aa29a"

var commits = []string{first, second, "1404872d", fourth, "2a18d5f1"}

// build is the source of a release or of the working tree, and its program.
type build struct{ commit, source, program string }

func TestReleases(t *testing.T) {
	apidiff := os.Getenv("WEIR_TEST_APIDIFF")
	if apidiff == "" {
		t.Skip("needs git's history and apidiff: run make releases")
	}
	source, err := filepath.Abs("../../..")
	must(t, err)
	now := compile(t, build{source: source})
	api := exportAPI(t, apidiff, now)
	for i, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			old := build{commit: commit, source: t.TempDir()}
			archive := filepath.Join(t.TempDir(), "source.tar")
			execute(t, source, "git", "archive", "--output", archive, commit)
			execute(t, old.source, "tar", "-xf", archive)
			old = compile(t, old)
			check := func(kind string, breaks func(*testing.T) []string) {
				t.Run(kind, func(t *testing.T) { judge(t, commit+" "+kind+" ", breaks(t)) })
			}
			check("go", func(t *testing.T) []string { return apiBreaks(t, apidiff, exportAPI(t, apidiff, old), api) })
			check("flag", func(t *testing.T) []string { return flagBreaks(t, old, now) })
			check("setting", func(t *testing.T) []string { return settingBreaks(t, old, now) })
			check("tag", func(t *testing.T) []string { return tagBreaks(t, old, now) })
			if commit == second {
				t.Run("periods", func(t *testing.T) { creditsWhatWasSent(t, old, now) })
			}
			if commit != first {
				t.Run("names", func(t *testing.T) { countsBesideNames(t, old, now) })
			}
			if i > slices.Index(commits, second) {
				t.Run("decisions", func(t *testing.T) { keepsDecisions(t, old, now) })
			}
			if i >= slices.Index(commits, fourth) {
				t.Run("init", func(t *testing.T) { keepsWhatInitSetUp(t, old, now) })
			}
			check("output", func(t *testing.T) []string {
				filled, fresh := newSite(t, old, commit), newSite(t, now, commit)
				filled.work(nil)
				fresh.work(filled.seen)
				t.Run("data", func(t *testing.T) { filled.upgrade(t, now) })
				return missing(filled.seen, fresh.seen)
			})
		})
	}
}

// judge fails for each break that allowed.txt lacks, and for each of its lines with the prefix that is no break.
func judge(t *testing.T, prefix string, breaks []string) {
	allowed := allowedBreaks(t, prefix)
	for _, name := range missing(breaks, allowed) {
		t.Errorf("restore this in the package's deprecated.go: %s%s", prefix, name)
	}
	for _, name := range missing(allowed, breaks) {
		t.Errorf("remove this from allowed.txt, since it works: %s%s", prefix, name)
	}
}

func allowedBreaks(t *testing.T, prefix string) (allowed []string) {
	for line := range strings.Lines(read(t, "allowed.txt")) {
		if names, ok := strings.CutPrefix(line, prefix); ok {
			allowed = append(allowed, strings.Split(strings.TrimSpace(names), ", ")...)
		}
	}
	return allowed
}

// missing returns the names of want that got lacks, each once.
func missing(want, got []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(want))), func(name string) bool { return slices.Contains(got, name) })
}

func compile(t *testing.T, b build) build {
	b.program = filepath.Join(t.TempDir(), "weir")
	b.withGo(t, "go", "build", "-buildvcs=false", "-o", b.program, "./cmd/weir")
	return b
}

// withGo runs a tool that compiles the source. Older releases are compiled without optimizations, which saves a third
// of the time. The latest one shares many compiled packages with the working tree.
func (b build) withGo(t *testing.T, command ...string) {
	t.Helper()
	flags := os.Getenv("GOFLAGS")
	if slices.Contains(commits[:len(commits)-1], b.commit) {
		flags += " '-gcflags=" + module + "/...=-N -l -dwarf=false'"
	}
	execute(t, b.source, "env", append([]string{"GOFLAGS=" + flags}, command...)...)
}

// execute returns the output of a tool that must succeed.
func execute(t *testing.T, dir, tool string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	c := exec.CommandContext(t.Context(), tool, args...)
	c.Dir, c.Stderr = dir, &stderr
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", tool, strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}

type result struct {
	stdout, stderr string
	code           int
}

// run runs weir with no other variables than env.
func (b build) run(t *testing.T, env []string, args ...string) result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	c := exec.CommandContext(t.Context(), b.program, args...)
	c.Dir, c.Env, c.Stdout, c.Stderr = filepath.Dir(b.program), append([]string{}, env...), &stdout, &stderr
	if err := c.Run(); c.ProcessState == nil {
		t.Fatal(err)
	}
	return result{stdout.String(), stderr.String(), c.ProcessState.ExitCode()}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func write(t *testing.T, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}
