// Package effort says how much the tests repeat. The full run, with WEIR_TEST_FULL=1, has more seeds, larger loads, more
// releases and more versions of Postgres than the usual one, and more code has the race detector.
package effort

import "os"

// Pick returns the value for this run.
func Pick[T any](usual, full T) T {
	if os.Getenv("WEIR_TEST_FULL") != "" {
		return full
	}
	return usual
}

// parsers spend most of their time in the race detector, on memory that only they see.
// None may call package crypto, which needs the intrinsics that Race turns off.
var parsers = []string{
	"compress/...", "encoding/json/...", "go/...", "html/...", "regexp/...", "strconv", "text/template/...", "unicode/...",
	"github.com/klauspost/...", "go.yaml.in/...",
}

// Race returns the go command's flags for the race detector. All builds that use them share their compiled packages.
func Race() []string {
	flags := []string{"-race", "-gcflags=all=-dwarf=false"}
	for _, pattern := range Pick(parsers, nil) {
		// Without intrinsics, the detector still sees their atomic operations, and so what happens before what.
		flags = append(flags, "-gcflags="+pattern+"=-dwarf=false -race=false -d=ssa/intrinsics/off")
	}
	return flags
}
