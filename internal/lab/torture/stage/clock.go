package stage

import (
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Clock is the time of Postgres and the sandbox. weir's processes keep the machine's, which must decide nothing.
type Clock struct {
	File string // has Postgres's offset; the server's account must be able to enter its folder

	mu      sync.Mutex
	at      time.Time
	started time.Time // by the machine's clock; zero while the clock stands
	inUse   byte      // which of the file's two offsets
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
	file, err := os.OpenFile(c.File, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	// The file is a struct clock_file of preload/clock.c.
	const offsetSize = 8
	next := 1 - c.inUse
	offset := binary.NativeEndian.AppendUint64(nil, uint64(to.Sub(c.started)))
	if _, err := file.WriteAt(offset, int64(next)*offsetSize); err != nil {
		return err
	}
	if _, err := file.WriteAt([]byte{next}, 2*offsetSize); err != nil {
		return err
	}
	c.inUse = next
	return nil
}

//go:embed preload/clock.c
var librarySource string

// Environment compiles a small library beside File, and returns the variables that give a process this clock. A clock
// that has never jumped shows the machine's time.
func (c *Clock) Environment() ([]string, error) {
	if err := CheckClock(); err != nil {
		return nil, err
	}
	if c.Now().IsZero() {
		if err := c.Jump(time.Now()); err != nil {
			return nil, err
		}
	}
	library := c.File + ".so"
	compile := exec.Command("cc", "-shared", "-fPIC", "-O2", "-DCLOCK_FILE="+strconv.Quote(c.File), "-o", library, "-x", "c", "-", "-ldl")
	compile.Stdin = strings.NewReader(librarySource)
	if output, err := compile.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compile Postgres's clock: %w: %s", err, output)
	}
	for _, name := range []string{c.File, library} {
		if err := os.Chmod(name, 0o644); err != nil {
			return nil, err
		}
	}
	// A process that can't load the library only prints a warning, and goes on with the machine's time.
	trial := exec.Command("true")
	trial.Env = []string{"LD_PRELOAD=" + library}
	warning, err := trial.CombinedOutput()
	if len(warning) > 0 {
		return nil, fmt.Errorf("load Postgres's clock: set TMPDIR to a folder from which programs may run: %s", warning)
	}
	return trial.Env, err
}

// CheckClock returns ErrNoClock if this machine can't give Postgres another clock.
func CheckClock() error {
	if _, err := exec.LookPath("cc"); err != nil || runtime.GOOS != "linux" {
		return ErrNoClock
	}
	return nil
}

// ErrNoClock is returned by Environment and CheckClock. Test for it with errors.Is.
var ErrNoClock = errors.New("the simulation needs Linux and a C compiler to set Postgres's clock (Debian and Ubuntu: apt-get install gcc libc6-dev)")
