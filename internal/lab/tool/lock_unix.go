//go:build unix

package tool

import (
	"os"
	"syscall"
)

func lockExclusively(file *os.File) error { return syscall.Flock(int(file.Fd()), syscall.LOCK_EX) }
