package torture

import (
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

func (c *calendar) now() time.Time { return time.Now().Add(-time.Duration(c.behind.Load())) }

// leap moves the time.
func (c *calendar) leap(d time.Duration) error {
	c.behind.Add(-int64(d))
	return c.clock.Jump(c.now())
}
