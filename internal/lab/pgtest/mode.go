package pgtest

import "os"

// mode returns which server the tests use: see the package's comment.
func mode() string {
	if m := os.Getenv("WEIR_TEST_POSTGRES"); m != "" {
		return m
	}
	return "auto"
}
