package kafkatest

import (
	"os/exec"
	"syscall"
)

// dieWithParent ends a broker's process when this one ends, for whatever reason.
func dieWithParent(command *exec.Cmd) {
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
