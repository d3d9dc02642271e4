package admin

import (
	"context"
	"sync/atomic"
	"time"
)

// cache keeps what is too costly to read for each overview, which pages ask for every few seconds.
type cache[T any] struct{ last atomic.Pointer[cached[T]] }

type cached[T any] struct {
	at    time.Time
	key   string
	value T
}

// get returns the last value that was read without an error, if it has the key and isn't too old, and otherwise reads it.
// The context of read ends with ctx but lacks its values, so the read doesn't count among the queries of the page that
// happens to come first.
func (c *cache[T]) get(ctx context.Context, key string, life time.Duration, read func(context.Context) (T, error)) (T, error) {
	if last := c.last.Load(); last != nil && last.key == key && time.Since(last.at) < life {
		return last.value, nil
	}
	shared, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	value, err := read(shared)
	if err == nil {
		c.last.Store(&cached[T]{at: time.Now(), key: key, value: value})
	}
	return value, err
}
