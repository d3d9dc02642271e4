package cli

import (
	"bytes"
	"io"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
)

// spool writes to a file that may block, such as a pipe to a log collector that hangs. A relay must not stop because
// nobody reads its log. So a write waits at most spoolPatience for the file. Until the file takes lines again, further
// writes don't wait at all, and lines are dropped once spoolLines of them are kept.
type spool struct {
	to    io.Writer
	tell  func(lost int64) // reports dropped lines
	queue chan spooled
	stuck atomic.Bool
	lost  atomic.Int64
}

const (
	spoolPatience = time.Second
	spoolLines    = 1000
)

// spooled is a text on its way to the file.
type spooled struct {
	text    []byte
	written chan struct{} // closed once the file has it
}

func newSpool(to io.Writer, tell func(lost int64)) *spool {
	s := &spool{to: to, tell: tell, queue: make(chan spooled, spoolLines)}
	crash.Go(s.run)
	return s
}

// Write returns no error: there is nowhere to report it.
func (s *spool) Write(p []byte) (int, error) {
	one := spooled{bytes.Clone(p), make(chan struct{})}
	select {
	case s.queue <- one:
	default:
		s.lost.Add(1)
		return len(p), nil
	}
	if s.stuck.Load() {
		return len(p), nil
	}
	select {
	case <-one.written:
	case <-time.After(spoolPatience):
		s.stuck.Store(true)
	}
	return len(p), nil
}

// run writes the texts in their order, for as long as the process lives.
func (s *spool) run() {
	for one := range s.queue {
		s.to.Write(one.text) //nolint:errcheck // there is nowhere to report it
		close(one.written)
		s.stuck.Store(false)
		if len(s.queue) > spoolLines/2 {
			continue // the report could be dropped too
		}
		if lost := s.lost.Swap(0); lost > 0 {
			crash.Go(func() { s.tell(lost) }) // which writes to the spool
		}
	}
}
