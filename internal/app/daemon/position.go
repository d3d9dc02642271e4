package daemon

import (
	"sync"
	"time"
)

// polledPosition is the end of the WAL, as the polls of a relay without the stream find it. While it stands still, such a
// relay needn't ask for new usage either.
type polledPosition struct {
	lasts time.Duration // how long a poll's answer holds
	moved chan struct{} // gets a value when a poll finds another position

	mu       sync.Mutex
	position uint64
	at       time.Time
}

// newPolledPosition takes the time between two polls, and between two aggregation passes. If polls are rarer, usage
// doesn't wait for them.
func newPolledPosition(polls, passes time.Duration) *polledPosition {
	p := &polledPosition{moved: make(chan struct{}, 1)}
	if polls <= passes {
		p.lasts = polls + polls/4
	}
	return p
}

func (p *polledPosition) set(position uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if position != p.position {
		nudge(p.moved)
	}
	p.position = position
	p.at = time.Now()
}

// get returns 0 if no recent poll has succeeded.
func (p *polledPosition) get() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.at) >= p.lasts {
		return 0
	}
	return p.position
}
