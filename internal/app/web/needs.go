package web

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// needs is how many things needed a person in the latest overview.
type needs struct {
	count   atomic.Int64
	at      atomic.Int64 // when it was read, in Unix nanoseconds
	glanced atomic.Int64 // the items and hours of the Glance at that time
	reading atomic.Bool
}

// Unknown stands for the number of a badge that can't be read.
const Unknown = -1

// Overview reads the overview for a page, so that the page's badge shows the same number.
func (c *Site) Overview(ctx context.Context, g inspect.Glance) (*admin.Overview, error) {
	o, err := c.Read.Overview(ctx)
	if ctx.Err() == context.Canceled { // the reader has left
		return o, err
	}
	count := Unknown
	switch {
	case err != nil:
	case o.OnlyWaits():
		count = 0
	case o.Err() == nil || len(o.Needy()) > 0:
		count = len(o.Needy())
	}
	c.needs.count.Store(int64(count))
	c.needs.glanced.Store(g.Attention + g.Drifts)
	c.needs.at.Store(time.Now().UnixNano())
	return o, err
}

// Needy returns how many things need a person. A page that doesn't read the overview doesn't wait for it either: it
// gets the latest number, and a newer one with a live update.
func (c *Site) Needy(g inspect.Glance) int64 {
	n := &c.needs
	stale := time.Since(time.Unix(0, n.at.Load())) > 5*c.Interval || n.glanced.Load() != g.Attention+g.Drifts
	if stale && n.reading.CompareAndSwap(false, true) {
		crash.Go(func() {
			defer n.reading.Store(false)
			var err error
			defer c.Contain(&err)
			ctx, cancel := context.WithTimeout(c.Life, c.Patience())
			defer cancel()
			_, err = c.Overview(ctx, g)
		})
	}
	return n.count.Load()
}
