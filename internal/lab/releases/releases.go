// Package releases lists weir's releases, and builds them from git's history.
//
// Its tests check weir's two promises. The data of every release opens whole: those tests build the releases, and run
// only if WEIR_TEST_RELEASES is set. And a program that follows the manual of the latest release keeps working.
//
// That unchanged settings keep their values is checked without the releases' programs, against testdata/values.txt.
package releases

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/weir-relay/weir"

// first is the first release. Its commands have no tokens, and its relays remove no items.
const first = "77ac999"

// second is the first release that counts usage. It learns no billing periods, and gives its database no name.
const second = "df61312"

// third is the first release that learns billing periods, and reconciles by default.
const third = "1404872d"

// fourth is the first release that has weir init.
const fourth = "b39aa29a"

// FirstWithTables is the first release that follows tables. The migration after it locks those tables.
const FirstWithTables = "2a18d5f1"

// eighth is release 0.8.0, which gave lanes of messages a longer horizon than all others.
const eighth = "ca3bd28f"

// LastWithoutRoutes is release 0.11.0, the earliest for which weir doctor lists the steps of an upgrade.
const LastWithoutRoutes = "8d47a2b0"

// lastWithoutPacks is release 0.12.0.
const lastWithoutPacks = "8a05a80f"

// commits lists the releases, the oldest first.
var commits = []string{
	first, second, third, fourth, FirstWithTables, "9116c703", "fe0b7ab1", eighth, "1ed8bd27", "c83cba24", LastWithoutRoutes,
	lastWithoutPacks, "3c8aeb95",
}

// Latest returns the commit of the latest release.
func Latest() string { return commits[len(commits)-1] }

// Build returns the path of a release's program. The commit "" stands for the working tree.
func Build(t *testing.T, commit string) string { return compile(t, commit).program }

// build is the source of a release or of the working tree, and its program.
type build struct{ commit, source, program string }

func compile(t *testing.T, commit string) build {
	t.Helper()
	root := strings.TrimSpace(execute(t, "", "go", "list", "-m", "-f", "{{.Dir}}"))
	b := build{commit: commit, source: root, program: filepath.Join(t.TempDir(), "weir")}
	if commit != "" {
		b.source = t.TempDir()
		archive := filepath.Join(t.TempDir(), "source.tar")
		execute(t, root, "git", "archive", "--output", archive, commit)
		execute(t, b.source, "tar", "-xf", archive)
	}
	b.withGo(t, "go", "build", "-buildvcs=false", "-o", b.program, "./cmd/weir")
	return b
}

// withGo runs a tool that compiles the source. Older releases are compiled without optimizations, which saves a third
// of the time. The latest one shares many compiled packages with the working tree.
func (b build) withGo(t *testing.T, command ...string) {
	t.Helper()
	flags := strings.TrimSpace(execute(t, b.source, "go", "env", "GOFLAGS"))
	if slices.Contains(commits, b.commit) && b.commit != Latest() {
		flags += " '-gcflags=" + module + "/...=-N -l -dwarf=false'"
	}
	execute(t, b.source, "env", append([]string{"GOFLAGS=" + flags}, command...)...)
}

// execute returns the output of a tool that must succeed.
func execute(t *testing.T, dir, tool string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	c := exec.CommandContext(t.Context(), tool, args...)
	c.Dir = dir
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", tool, strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}
