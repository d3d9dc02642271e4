package postgres

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// sysProcAttr returns the attributes of a process that runs as another account, and ends with this one.
func sysProcAttr(as account) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{
		Setsid:    true,            // without access to the terminal: Ctrl-C there must only reach this process
		Pdeathsig: syscall.SIGQUIT, // an immediate shutdown, which ends the backends too
	}
	if as.switched {
		attr.Credential = &syscall.Credential{Uid: uint32(as.uid), Gid: uint32(as.gid)}
	}
	return attr
}

// keepDescriptors prevents children from inheriting the files that were open when this process began. Go does that only
// for files that it opens itself.
func keepDescriptors() error {
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return err
	}
	for _, e := range open {
		if fd, err := strconv.Atoi(e.Name()); err == nil && fd > 2 {
			syscall.CloseOnExec(fd)
		}
	}
	return nil
}

// children returns the running child processes of pid. Backends call setsid, so a signal to a process group doesn't
// reach them.
func children(pid int) ([]int, error) {
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return nil, err
	}
	var found []int
	for _, path := range stats {
		child, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		if err != nil {
			continue
		}
		if s, ok := readStat(child); ok && s.parent == pid && s.state != 'Z' {
			found = append(found, child)
		}
	}
	return found, nil
}

// alive reports whether a process is running. A zombie isn't: an orphan may have nobody who reaps it.
func alive(pid int) bool {
	s, ok := readStat(pid)
	return ok && s.state != 'Z'
}

type procStat struct {
	state  byte
	parent int
}

func readStat(pid int) (procStat, bool) {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return procStat{}, false // gone meanwhile
	}
	// pid (command, which may hold spaces and brackets) state ppid …
	var s procStat
	if _, err := fmt.Sscanf(string(line[bytes.LastIndexByte(line, ')')+1:]), " %c %d", &s.state, &s.parent); err != nil {
		return procStat{}, false
	}
	return s, true
}

func kill(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) }

func halt(pid int) error { return syscall.Kill(pid, syscall.SIGSTOP) }
