package cli

import (
	"io"
	"os"
	"path/filepath"
	"testing"
)

// The file of --errors holds customers' data.
func TestErrorsFile(t *testing.T) {
	t.Parallel()
	c := newCLI(t)
	bad := filepath.Join(t.TempDir(), "bad.ndjson")
	c.stdin = "nope\n"
	again := func(code int, wants ...string) {
		t.Helper()
		c.run("enqueue", "--dry-run", "--errors", bad).wants(code, wants...)
	}
	if err := os.WriteFile(bad, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	open, err := os.Open(bad) // somebody reads along
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	again(exitFindings)
	again(exitFindings)
	info, err := os.Stat(bad)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
	if text, err := io.ReadAll(open); err != nil || string(text) != "old" {
		t.Errorf("who had the old file open reads %q, %v", text, err)
	}
	if err := os.Remove(bad); err != nil {
		t.Fatal(err)
	}
	victim := filepath.Join(t.TempDir(), "victim")
	if err := os.Symlink(victim, bad); err != nil {
		t.Fatal(err)
	}
	again(exitUsage, "isn't a regular file")
	if _, err := os.Stat(victim); err == nil {
		t.Error("a link was followed")
	}
	file := saved(t.TempDir(), "usage.ndjson", usage("a", "1"))
	c.run("enqueue", file, "--dry-run", "--errors", file).wants(exitUsage, "is also the input")
	c.run("enqueue", file, "--dry-run").wants(exitOK, "1 valid")
}
