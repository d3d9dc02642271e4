//go:build !unix

package tool

import "os"

// lockExclusively does nothing, since these systems have no flock.
func lockExclusively(*os.File) error { return nil }
