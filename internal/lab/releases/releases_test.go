package releases

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

func TestReleases(t *testing.T) {
	apidiff := os.Getenv("WEIR_TEST_APIDIFF")
	if apidiff == "" {
		t.Skip("needs git's history and apidiff: run make releases")
	}
	now := compile(t, "")
	api := exportAPI(t, apidiff, now)
	for _, commit := range effort.Pick([]string{Latest()}, commits) {
		i := slices.Index(commits, commit)
		t.Run(commit, func(t *testing.T) {
			old := compile(t, commit)
			check := func(kind string, breaks func(*testing.T) []string) {
				t.Run(kind, func(t *testing.T) { judge(t, commit+" "+kind+" ", breaks(t)) })
			}
			check("go", func(t *testing.T) []string { return apiBreaks(t, apidiff, exportAPI(t, apidiff, old), api) })
			check("flag", func(t *testing.T) []string { return flagBreaks(t, old, now) })
			check("setting", func(t *testing.T) []string { return settingBreaks(t, old, now) })
			check("tag", func(t *testing.T) []string { return tagBreaks(t, old, now) })
			t.Run("values", func(t *testing.T) { checkRecordedValues(t, old) })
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
			if i > slices.Index(commits, eighth) {
				t.Run("merging", func(t *testing.T) { worksBesideMerging(t, old, now) })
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
