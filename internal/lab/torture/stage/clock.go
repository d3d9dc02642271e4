package stage

import (
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/trial/script"
)

// Clock is the time of Postgres and the sandbox. weir's processes keep the machine's, which must decide nothing.
type Clock struct {
	File string // has Postgres's offset; the server's account must be able to enter its folder

	mu      sync.Mutex
	at      time.Time
	started time.Time // by the machine's clock; zero while the clock stands
	slowsAt time.Time // by this clock; zero for never
	inUse   byte      // which of the file's two settings
}

// NewClock returns a clock that begins at a time, and the variables that give it to a server. Its file is in a new folder,
// which the cleanup removes.
func NewClock(cleanup *script.Cleanup, at time.Time) (*Clock, []string, error) {
	folder, err := cleanup.TempDir("weir-clock-")
	if err != nil {
		return nil, nil, err
	}
	c := &Clock{File: filepath.Join(folder, "clock")}
	if err := errors.Join(os.Chmod(folder, 0o755), c.Jump(at)); err != nil { // the server's account has to read it
		return nil, nil, err
	}
	env, err := c.Environment()
	return c, env, err
}

// Dated gives a provider's responses the clock's time. Relays check their database's clock by it.
func (c *Clock) Dated(provider http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", c.Now().UTC().Format(http.TimeFormat))
		provider.ServeHTTP(w, r)
	})
}

// slowdown is how many times slower the clock goes at the end of a step: see JumpFor.
const slowdown = 20

// Now returns the time for the sandbox.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.started.IsZero() {
		return c.at
	}
	now := c.at.Add(time.Since(c.started))
	if !c.slowsAt.IsZero() && now.After(c.slowsAt) {
		return c.slowsAt.Add(now.Sub(c.slowsAt) / slowdown)
	}
	return now
}

// Stop has the sandbox's time stand, so that a request has an exact second.
func (c *Clock) Stop(at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at, c.started = at, time.Time{}
}

// Jump sets the time, which goes on from there. A statement that is running sees the jump.
func (c *Clock) Jump(to time.Time) error { return c.set(to, time.Time{}) }

// JumpFor is Jump for a step that must end within a limit, by this clock. The limit's last quarter passes slowly, so
// a busy machine plays the same story as an idle one.
func (c *Clock) JumpFor(to time.Time, limit time.Duration) error {
	return c.set(to, to.Add(limit-limit/4))
}

// Lasts returns how long a limit of JumpFor lasts by the machine's clock.
func Lasts(limit time.Duration) time.Duration { return limit - limit/4 + limit/4*slowdown }

func (c *Clock) set(to, slowsAt time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at, c.started = to, time.Now()
	c.slowsAt = slowsAt
	file, err := os.OpenFile(c.File, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	// The file is a struct clock_file of preload/clock.c.
	const settingSize = 16
	next := 1 - c.inUse
	setting := make([]byte, settingSize)
	binary.NativeEndian.PutUint64(setting, uint64(to.Sub(c.started)))
	if !slowsAt.IsZero() {
		binary.NativeEndian.PutUint64(setting[8:], uint64(slowsAt.UnixNano()))
	}
	if _, err := file.WriteAt(setting, int64(next)*settingSize); err != nil {
		return err
	}
	if _, err := file.WriteAt([]byte{next}, 2*settingSize); err != nil {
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
	compile := exec.Command("cc", "-shared", "-fPIC", "-O2", "-DCLOCK_FILE="+strconv.Quote(c.File),
		"-DSLOWDOWN="+strconv.Itoa(slowdown), "-o", library, "-x", "c", "-", "-ldl")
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
