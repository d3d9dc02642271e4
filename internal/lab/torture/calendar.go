package torture

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// day is the time between a backup and its use: longer than the provider remembers.
const day = 25 * time.Hour

// calendar is the time of Postgres and of the provider. It may begin days in the past, and ends in the present, because
// weir itself, a static binary, can't be given another clock. The zero value is the machine's time.
type calendar struct {
	clock  *stage.Clock
	behind atomic.Int64
}

// begin goes back some days, and returns the variables that give a server this time.
func (c *calendar) begin(days int) ([]string, error) {
	if days == 0 {
		return nil, nil
	}
	folder, err := os.MkdirTemp("", "weir-clock-")
	if err != nil {
		return nil, err
	}
	c.clock = &stage.Clock{File: filepath.Join(folder, "clock")}
	if err := os.Chmod(folder, 0o755); err != nil { // for the server's account
		return nil, err
	}
	if err := c.leap(-time.Duration(days) * day); err != nil {
		return nil, err
	}
	return c.clock.Environment()
}

func (c *calendar) now() time.Time { return time.Now().Add(-time.Duration(c.behind.Load())) }

// leap moves the time.
func (c *calendar) leap(d time.Duration) error {
	c.behind.Add(-int64(d))
	return c.clock.Jump(c.now())
}

// end removes the clock's files.
func (c *calendar) end() error {
	if c.clock == nil {
		return nil
	}
	return os.RemoveAll(filepath.Dir(c.clock.File))
}
