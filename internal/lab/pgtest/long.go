package pgtest

import (
	"os"
	"testing"
)

// Long leaves a test to make test-all: it takes over a second, or needs more than Go and Postgres. Call it first, in a
// top-level test or in a helper that such a test calls.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
}

// LongCore is Long for a test that make test-newest runs too, with the short tests of the Makefile's CORE.
func LongCore(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_TEST_CORE") == "" {
		Long(t)
	}
}

// Size returns the size of a benchmark's data: full, or a hundredth with -short, which only shows that it works.
func Size(full int) int {
	if testing.Short() {
		return full / 100
	}
	return full
}
