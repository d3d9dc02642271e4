package pgtest

import (
	"context"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// ExampleDatabase creates a database with weir's schema for an Example function, and runs the statements in it.
func ExampleDatabase(statements ...string) (url string, drop func()) {
	t := &Example{}
	db := Migrated(t)
	for _, statement := range statements {
		db.Exec(t, statement)
	}
	return db.URL(), t.End
}

// ExampleSettings saves a weir.yaml for an Example function. A file of the checkout won't do: weir refuses one that its
// group may change.
func ExampleSettings(text string) (path string, remove func()) {
	folder, err := os.MkdirTemp("", "weir-example")
	if err != nil {
		log.Panic(err)
	}
	path = filepath.Join(folder, "weir.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		log.Panic(err)
	}
	return path, func() { os.RemoveAll(folder) }
}

// Example stands in for the *testing.T that an Example function lacks. A failure ends the example with a panic.
type Example struct {
	testing.TB
	cleanups []func()
}

func (*Example) Helper()                           {}
func (*Example) Name() string                      { return "example" }
func (*Example) Context() context.Context          { return context.Background() }
func (*Example) Errorf(format string, args ...any) { log.Panicf(format, args...) }
func (*Example) Fatalf(format string, args ...any) { log.Panicf(format, args...) }
func (*Example) Output() io.Writer                 { return os.Stderr }
func (t *Example) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }

// End runs the cleanups, as the end of a test does.
func (t *Example) End() {
	for _, cleanup := range slices.Backward(t.cleanups) {
		cleanup()
	}
}
