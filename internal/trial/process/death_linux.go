package process

import (
	"os/exec"
	"syscall"
)

// dieWithParent ends a relay's process when this one ends, for whatever reason.
func dieWithParent(command *exec.Cmd) {
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
