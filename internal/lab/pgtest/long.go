package pgtest

import "testing"

// Long leaves a test to make test-all: it takes many seconds, or needs more than Go and Postgres. Call it first, in a
// top-level test or in a helper that such a test calls.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
}

// Size returns the size of a benchmark's data: full, or a hundredth with -short, which only shows that it works.
func Size(full int) int {
	if testing.Short() {
		return full / 100
	}
	return full
}
