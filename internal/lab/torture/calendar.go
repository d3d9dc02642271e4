package torture

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

// day is the time between a backup and its use: longer than the provider remembers.
const day = 25 * time.Hour

// calendar is the time of Postgres and of the provider. It may begin days in the past, and ends in the present, because
// weir itself, a static binary, can't be given another clock. The zero value is the machine's time.
type calendar struct {
	file   string // where libfaketime reads the offset
	behind atomic.Int64
}

// begin goes back some days, and returns the variables that give a server this time.
func (c *calendar) begin(days int) ([]string, error) {
	if days == 0 {
		return nil, nil
	}
	libraries, _ := filepath.Glob("/usr/lib/*/faketime/libfaketime.so.1")
	if libraries == nil {
		return nil, errors.New("libfaketime is missing (Debian and Ubuntu: apt-get install libfaketime)")
	}
	f, err := os.CreateTemp("", "weir-clock-")
	if err != nil {
		return nil, err
	}
	c.file = f.Name()
	env := []string{"LD_PRELOAD=" + libraries[0], "FAKETIME_TIMESTAMP_FILE=" + c.file, "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"}
	return env, errors.Join(f.Chmod(0o644), f.Close(), c.leap(-time.Duration(days)*day))
}

func (c *calendar) now() time.Time { return time.Now().Add(-time.Duration(c.behind.Load())) }

// leap moves the time. No server may run.
func (c *calendar) leap(d time.Duration) error {
	behind := time.Duration(c.behind.Add(-int64(d)))
	return os.WriteFile(c.file, fmt.Appendf(nil, "%+d\n", -int64(behind/time.Second)), 0o644)
}

// end removes the file, and those that libfaketime leaves in shared memory for each killed process.
func (c *calendar) end() error {
	if c.file == "" {
		return nil
	}
	for _, prefix := range []string{"/dev/shm/faketime_shm_", "/dev/shm/sem.faketime_sem_"} {
		left, _ := filepath.Glob(prefix + "*")
		for _, name := range left {
			if _, err := os.Stat("/proc/" + strings.TrimPrefix(name, prefix)); err != nil {
				_ = os.Remove(name) // it may be another user's
			}
		}
	}
	return os.Remove(c.file)
}
