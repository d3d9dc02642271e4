package relay

import (
	"sync"
	"sync/atomic"
	"time"
)

// laneProgress has the times at which a lane last made progress. The lane's parts write them, and the relay's health
// checks read them.
type laneProgress struct {
	once    sync.Once     // closes reached
	reached chan struct{} // closed once the database has responded

	advanced moment // the lane began to run, or has claimed, settled, or found nothing to do
	claimed  moment // a claim returned items
	sent     moment // when the latest call that has returned began
}

func newLaneProgress() *laneProgress { return &laneProgress{reached: make(chan struct{})} }

// begin records that the lane begins to run.
func (p *laneProgress) begin() { p.advanced.set(time.Now()) }

// advance records that the lane has made progress, which implies that the database has responded.
func (p *laneProgress) advance() {
	p.once.Do(func() { close(p.reached) })
	p.advanced.set(time.Now())
}

// moment is a time that is safe for concurrent use.
type moment struct{ unixNano atomic.Int64 }

func (m *moment) set(t time.Time) { m.unixNano.Store(t.UnixNano()) }

// get returns the zero time until set is called.
func (m *moment) get() time.Time {
	if n := m.unixNano.Load(); n != 0 {
		return time.Unix(0, n)
	}
	return time.Time{}
}
