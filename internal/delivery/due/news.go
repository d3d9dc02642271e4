package due

import (
	"sync/atomic"
	"time"
)

// news is what the stream and the lookout tell each other about new items.
type news struct {
	signal    chan struct{} // has a token if the lookout's next step may be due earlier
	restarted atomic.Bool   // ids and positions may have another meaning now
	highest   atomic.Int64  // of the ids that the stream has announced
	item      atomic.Int64  // when either last saw a new item, in Unix nanoseconds
}

// askSoonest is the silence after an item at which the lookout first asks for the end of the WAL. Under a steady load,
// the items themselves show that the stream is current.
const askSoonest = 12 * time.Millisecond

func newNews() *news { return &news{signal: make(chan struct{}, 1)} }

func (n *news) notify() {
	select {
	case n.signal <- struct{}{}:
	default:
	}
}

func (n *news) lastItem() time.Time { return time.Unix(0, n.item.Load()) }

// restart forgets all ids: the stream begins, or the table was emptied.
func (n *news) restart() {
	n.highest.Store(0)
	n.restarted.Store(true)
	n.notify()
}

// announced records an item from the stream.
func (n *news) announced(id int64, at time.Time) {
	n.highest.Store(max(n.highest.Load(), id))
	if before := n.item.Swap(at.UnixNano()); at.Sub(time.Unix(0, before)) > askSoonest {
		n.notify()
	}
}

// found records that a new item was found without the stream.
func (n *news) found() { n.item.Store(time.Now().UnixNano()) }
