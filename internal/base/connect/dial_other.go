//go:build !linux

package connect

import (
	"syscall"
	"time"
)

// giveUp does nothing: the system decides how long data sent to Postgres may stay unacknowledged.
func giveUp(time.Duration) func(network, address string, c syscall.RawConn) error { return nil }
