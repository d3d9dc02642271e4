//go:build !linux

package postgres

import (
	"os"
	"syscall"
)

// On other systems than Linux, there is no parent-death signal, so a private server may outlive a killed parent. Nor is
// there a portable way to list another process's children, so Kill only ends the postmaster, and its backends notice
// that.

func sysProcAttr(account) *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

func keepDescriptors() error { return nil }

func children(int) ([]int, error) { return nil, nil }

func halt(int) error { return nil }

func alive(int) bool { return false }

func kill(pid int) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return p.Kill()
}
