package relay

import (
	"testing"
	"time"
)

// A call that hung during an outage says little about the next ones, so it doesn't keep its key's items back for long.
func TestSlowCallDelaysItsKeyLittle(t *testing.T) {
	q := keyQueue{waiting: make([]claimedItem, minKeyQueue), took: 8 * time.Second}
	if delay := q.wait(time.Now()); delay > 2*time.Second {
		t.Errorf("an item behind %d others goes back for %v", minKeyQueue, delay)
	}
}
