package weir_test

import (
	"context"
	"log"
	"slices"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// exampleDatabase creates a database with weir's schema, and runs the statements in it.
func exampleDatabase(statements ...string) (url string, drop func()) {
	t := &exampleTB{}
	db := pgtest.Migrated(t)
	db.Vet(t)
	for _, statement := range statements {
		db.Exec(t, statement)
	}
	return db.URL(), t.end
}

// exampleTB stands in for the *testing.T that an example lacks. A failure ends the example.
type exampleTB struct {
	testing.TB
	cleanups []func()
}

func (*exampleTB) Helper()                           {}
func (*exampleTB) Name() string                      { return "example" }
func (*exampleTB) Context() context.Context          { return context.Background() }
func (*exampleTB) Errorf(format string, args ...any) { log.Panicf(format, args...) }
func (*exampleTB) Fatalf(format string, args ...any) { log.Panicf(format, args...) }
func (t *exampleTB) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }

// end runs the cleanups, as the end of a test does.
func (t *exampleTB) end() {
	for _, cleanup := range slices.Backward(t.cleanups) {
		cleanup()
	}
}
