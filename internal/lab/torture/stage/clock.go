package stage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Clock is the time of Postgres and the sandbox. weir's processes keep the machine's, which must decide nothing.
type Clock struct {
	File string // libfaketime reads Postgres's offset there

	mu      sync.Mutex
	at      time.Time
	started time.Time // by the machine's clock; zero while the clock stands
}

// Now returns the time for the sandbox.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.started.IsZero() {
		return c.at
	}
	return c.at.Add(time.Since(c.started))
}

// Stop has the sandbox's time stand, so that a request has an exact second.
func (c *Clock) Stop(at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at, c.started = at, time.Time{}
}

// Jump sets the time, which goes on from there. A statement that is running sees the jump.
func (c *Clock) Jump(to time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at, c.started = to, time.Now()
	if err := os.WriteFile(c.File+".new", fmt.Appendf(nil, "%+.6f\n", to.Sub(c.started).Seconds()), 0o644); err != nil {
		return err
	}
	return os.Rename(c.File+".new", c.File)
}

// Environment returns the variables that give a process this clock.
func (c *Clock) Environment() ([]string, error) {
	libraries, _ := filepath.Glob("/usr/lib/*/faketime/libfaketime.so.1")
	if libraries == nil {
		return nil, ErrNoFaketime
	}
	return []string{"LD_PRELOAD=" + libraries[0], "FAKETIME_TIMESTAMP_FILE=" + c.File, "FAKETIME_NO_CACHE=1", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"}, nil
}

// ErrNoFaketime is returned by Environment if the machine lacks libfaketime. Test for it with errors.Is.
var ErrNoFaketime = errors.New("the simulation needs libfaketime, which sets Postgres's clock (Debian and Ubuntu: apt-get install libfaketime)")
