package daemon

import (
	"cmp"
	"sync/atomic"
)

// latest is a value that one goroutine replaces, and others read. It begins as the zero value.
type latest[T any] struct{ value atomic.Pointer[T] }

func (l *latest[T]) set(v T) { l.value.Store(&v) }
func (l *latest[T]) get() T  { return *cmp.Or(l.value.Load(), new(T)) }

// nudge gives a channel a value if it has room for one. The channel may be nil.
func nudge(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
