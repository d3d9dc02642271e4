package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/lab/effort"
)

// programs is the folder for what tests build. TestMain removes it.
var programs string

var buildPlain = sync.OnceValues(func() (string, error) {
	path := filepath.Join(programs, "weir")
	build := exec.Command("go", "build", "-C", repository, "-buildvcs=false", "-o", path, "./internal/lab/loopback/weir")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build weir: %w: %s", err, out)
	}
	return path, nil
})

// plain returns a weir for tests that start many, or give it much to do. Only in the full run does it have the race
// detector, with which a start takes ten times as long: it is then this test binary.
func plain(t *testing.T) string {
	t.Helper()
	path, err := effort.Pick(buildPlain, os.Executable)()
	if err != nil {
		t.Fatal(err)
	}
	return path
}
