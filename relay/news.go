package relay

import (
	"sync"
	"sync/atomic"
	"time"
)

// news is what the stream and the lookout tell each other about new items.
type news struct {
	signal    chan struct{} // has a token if the lookout's next step may be due earlier
	restarted atomic.Bool   // ids and positions may have another meaning now
	highest   atomic.Int64  // of the ids that the stream has announced
	item      atomic.Int64  // when either last saw a new item, in Unix nanoseconds

	mu    sync.Mutex
	early map[int64]struct{} // items that the lookout has woken, and the stream hasn't announced
}

// askSoonest is the silence after an item at which the lookout first asks for the end of the WAL. Under a steady load,
// the items themselves show that the stream is current.
const askSoonest = 12 * time.Millisecond

// earlyMost limits news.early. An item that doesn't fit is woken twice, which costs a useless claim.
const earlyMost = 1 << 16

func newNews() *news { return &news{signal: make(chan struct{}, 1), early: map[int64]struct{}{}} }

func (n *news) notify() {
	select {
	case n.signal <- struct{}{}:
	default:
	}
}

func (n *news) lastItem() time.Time { return time.Unix(0, n.item.Load()) }

// restart forgets all ids: the stream begins, or the table was emptied.
func (n *news) restart() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.early)
	n.highest.Store(0)
	n.restarted.Store(true)
	n.notify()
}

// announced records an item from the stream, and reports whether the lookout has woken it already.
func (n *news) announced(id int64, at time.Time) (early bool) {
	n.highest.Store(max(n.highest.Load(), id))
	if before := n.item.Swap(at.UnixNano()); at.Sub(time.Unix(0, before)) > askSoonest {
		n.notify()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	_, early = n.early[id]
	delete(n.early, id)
	return early
}

// found records items that the lookout wakes. streaming says that the stream will announce them too.
func (n *news) found(ids []int64, streaming bool) {
	if len(ids) > 0 {
		n.item.Store(time.Now().UnixNano())
	}
	if !streaming {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.early) > earlyMost {
		clear(n.early)
	}
	for _, id := range ids {
		n.early[id] = struct{}{}
	}
}
