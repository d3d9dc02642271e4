package relay

import (
	"errors"
	"sync"

	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/sieve"
)

// refusedRows keeps a few rows that the database refuses to update from stopping a whole lane. The rows of a failed
// claim or settle are set aside in a sieve, which bisects them to find the rows at fault: it retries ever smaller
// groups, called parts. Ordinary claims skip the items that are in a sieve. It is safe for concurrent use.
//
// The cause may be a constraint, a trigger or a lock. A statement that hangs for 3 to 5 seconds counts as failed. Only
// the refused item waits, and weir doctor names it with the cause. If the database refuses an outcome, the relay keeps
// the outcome in memory and renews the item's lease. If the relay stops meanwhile, the item is sent once more, with the
// same identifier. When maxUnwritten outcomes are refused, the lane stops claiming.
type refusedRows struct {
	unclaimed *sieve.Sieve[due.Wake]   // items whose claims have failed; the claimer retries them
	unwritten *sieve.Sieve[settlement] // outcomes that couldn't be saved; the settler retries them
	reporting sync.Mutex               // held by reportRefused
}

func newRefusedRows() *refusedRows {
	return &refusedRows{
		unclaimed: sieve.New(func(w due.Wake) int64 { return w.ID }),
		unwritten: sieve.New(func(s settlement) int64 { return s.item.ID }),
	}
}

// holds reports whether an item is in one of the sieves.
func (r *refusedRows) holds(id int64) bool { return r.unclaimed.Holds(id) || r.unwritten.Holds(id) }

// any reports whether a sieve has items.
func (r *refusedRows) any() bool {
	unclaimed, _ := r.unclaimed.Size()
	unwritten, _ := r.unwritten.Size()
	return unclaimed+unwritten > 0
}

// reportRefused reports the rows that the database refuses: as a trouble, and to weir.relays, where weir doctor reads
// it.
func (l *laneShared) reportRefused() {
	l.refused.reporting.Lock()
	defer l.refused.reporting.Unlock()
	before := l.trouble.fails(l.name, StepRow)
	err := errors.Join(l.refused.unwritten.Story(), l.refused.unclaimed.Story())
	if err != nil {
		l.trouble.failed(l.log, l.name, StepRow, "the database refuses to change some items", err)
	} else {
		l.trouble.works(l.log, l.name, StepRow)
	}
	if before != (err != nil) {
		l.peers.Hurry()
	}
}
