//go:build unix

package main

import (
	"os/exec"
	"syscall"
)

// endAsGroup makes the end of a command's context interrupt all that it has started, as Ctrl-C would. Call killRest
// after such an end, for those that went on.
func endAsGroup(command *exec.Cmd) (killRest func()) {
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGINT) }
	return func() { _ = syscall.Kill(-command.Process.Pid, syscall.SIGKILL) } // usually none is left
}
