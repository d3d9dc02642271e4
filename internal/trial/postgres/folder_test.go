package postgres

import (
	"os"
	"runtime"
	"testing"
	"weak"
)

// A server keeps its files, also if nothing refers to its cluster any more.
func TestForgottenFolderStaysLocked(t *testing.T) {
	opts := Options{Dir: t.TempDir()}
	first, err := newFolder(opts, account{})
	if err != nil {
		t.Fatal(err)
	}
	path := first.path
	lock := weak.Make(first.lock)
	runtime.GC()
	if lock.Value() == nil {
		t.Fatal("the garbage collector closes the lock")
	}
	if _, err := newFolder(opts, account{}); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
}
