// Package effort says how much the tests repeat. The full run, with WEIR_TEST_FULL=1, has more seeds, larger loads, more
// releases and more versions of Postgres than the usual one.
package effort

import "os"

// Pick returns the value for this run.
func Pick[T any](usual, full T) T {
	if os.Getenv("WEIR_TEST_FULL") != "" {
		return full
	}
	return usual
}

// Race returns the go command's flags for the race detector. All builds that use them share their compiled packages.
func Race() []string { return []string{"-race", "-gcflags=all=-dwarf=false"} }
