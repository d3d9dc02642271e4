package process

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
)

// Cost is the CPU time, memory and system calls that a process has used since it began.
type Cost struct {
	CPU    time.Duration
	RSS    int64 // bytes now
	MaxRSS int64 // bytes at most
	Mapped int64 // the part of RSS that is the program's file; the file system decides how much of it is mapped
	Calls  int64 // read and write system calls
}

// Cost returns what the relay has used. It reads /proc, so it needs Linux.
func (r *Relay) Cost() (Cost, error) {
	pid := r.command.Process.Pid
	s, err := readStat(pid)
	if err != nil {
		return Cost{}, err
	}
	c := Cost{CPU: s.own}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return Cost{}, err
	}
	for line := range strings.Lines(string(text)) {
		switch name, value, _ := strings.Cut(line, ":"); name {
		case "VmRSS":
			c.RSS = kilobytes(value)
		case "RssFile", "RssShmem":
			c.Mapped += kilobytes(value)
		case "VmHWM":
			c.MaxRSS = kilobytes(value)
		}
	}
	if text, err = os.ReadFile(fmt.Sprintf("/proc/%d/io", pid)); err != nil {
		return Cost{}, err
	}
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); name == "syscr" || name == "syscw" {
			n, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
			c.Calls += n
		}
	}
	return c, nil
}

// CPU returns the CPU time of a process since it began.
func CPU(pid int) (time.Duration, error) {
	s, err := readStat(pid)
	return s.own, err
}

// ThreadCPU returns the CPU time of a process's main thread, which is all of a backend. Unlike CPU, it isn't rounded
// to ticks.
func ThreadCPU(pid int) (took time.Duration, err error) {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", pid))
	if err == nil {
		_, err = fmt.Sscan(string(line), &took)
	}
	return took, err
}

// BackendCPU returns the CPU time that the backend of a connection uses while do runs.
func BackendCPU(conn *pgx.Conn, do func() error) (time.Duration, error) {
	pid := int(conn.PgConn().PID())
	before, err := ThreadCPU(pid)
	if err != nil {
		return 0, err
	}
	err = do()
	after, unread := ThreadCPU(pid)
	return after - before, errors.Join(err, unread)
}

// OwnCPU returns the CPU time of the calling process.
func OwnCPU() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func kilobytes(value string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64)
	return n << 10
}

// FamilyCPU returns the CPU time of the parents of some processes, of their children, and of children that have ended. For
// a backend, that is the whole Postgres server.
func FamilyCPU(pids ...int) (sum time.Duration, _ error) {
	parents := map[int]bool{}
	for _, pid := range pids {
		one, err := readStat(pid)
		if err != nil {
			return 0, err
		}
		parent, err := readStat(one.parent)
		if err != nil {
			return 0, err
		}
		parents[one.parent], sum = true, sum+parent.own+parent.ended
	}
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return 0, err
	}
	for _, path := range stats {
		child, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		if err != nil {
			continue
		}
		if s, err := readStat(child); err == nil && parents[s.parent] {
			sum += s.own
		}
	}
	return sum, nil
}

type stat struct {
	parent     int
	own, ended time.Duration // CPU time of the process, and of its children that have ended
}

// tick is the unit of CPU times in /proc, on every architecture that Go supports.
const tick = time.Second / 100

func readStat(pid int) (stat, error) {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return stat{}, err
	}
	// pid (command, which may contain spaces and brackets) state ppid … utime stime cutime cstime …
	fields := strings.Fields(string(line[bytes.LastIndexByte(line, ')')+1:]))
	if len(fields) < 15 {
		return stat{}, fmt.Errorf("/proc/%d/stat: need 15 fields after the command, got %d", pid, len(fields))
	}
	number := func(i int) int64 { n, _ := strconv.ParseInt(fields[i], 10, 64); return n }
	return stat{
		parent: int(number(1)),
		own:    time.Duration(number(11)+number(12)) * tick,
		ended:  time.Duration(number(13)+number(14)) * tick,
	}, nil
}
