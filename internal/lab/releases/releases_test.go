package releases

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func TestReleases(t *testing.T) {
	if os.Getenv("WEIR_TEST_RELEASES") == "" {
		t.Skip("needs git's history: run make releases")
	}
	now := compile(t, "")
	for _, commit := range effort.Pick([]string{Latest()}, commits) {
		i := slices.Index(commits, commit)
		t.Run(commit, func(t *testing.T) {
			old := compile(t, commit)
			t.Run("values", func(t *testing.T) { checkRecordedValues(t, old) })
			if commit == second {
				t.Run("periods", func(t *testing.T) { creditsWhatWasSent(t, old, now) })
			}
			if commit != first {
				t.Run("windows", func(t *testing.T) { continuesWindows(t, old, now) })
			}
			if i > slices.Index(commits, second) {
				t.Run("decisions", func(t *testing.T) { keepsDecisions(t, old, now) })
			}
			if i >= slices.Index(commits, fourth) {
				t.Run("init", func(t *testing.T) { keepsWhatInitSetUp(t, old, now) })
			}
			if i > slices.Index(commits, eighth) {
				t.Run("packing", func(t *testing.T) { packsWhatWasSent(t, old, now) })
			}
			if i >= slices.Index(commits, LastWithoutRoutes) {
				t.Run("steps", func(t *testing.T) { needsNoSteps(t, old, now) })
			}
			if commit == Latest() {
				t.Run("rollback", func(t *testing.T) { sendsAfterARollback(t, old, now) })
				t.Run("previous objects", func(t *testing.T) { checkPreviousObjects(t, old, now) })
			}
			t.Run("data", func(t *testing.T) {
				s := newSite(t, old, commit)
				s.work(now)
				s.upgrade(now)
			})
		})
	}
}

// missing returns the names of want that got lacks, each once.
func missing(want, got []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(want))), func(name string) bool { return slices.Contains(got, name) })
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
