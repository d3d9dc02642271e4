package due

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due/arrivals"
	"github.com/weir-relay/weir/machine"
)

// A lane may hear of a new item from the stream, the lookout, Found and a sweep, in any order. THE FIRST TO
// TELL OF AN ITEM WAKES IT, AND THE OTHERS ARE IGNORED: a second wake would cost a claim and a look-up that find nothing.
// The stream shows all later changes of the item.

// wakeNew wakes a new item, unless somebody else has. Without a stream, nothing would say when ids are given out
// again, so no wake is ignored then.
func (l *Lane) wakeNew(w Wake) {
	if !l.streaming() || l.known.add(w.ID) {
		l.queue.Wake(w)
		l.countPassed(1)
	}
}

// Found tells of the items that a transaction of this process has just committed.
func (l *Lane) Found(ids []int64) { l.found(arrivals.OfTransaction(ids)) }

// FoundByClaim is Found for a transaction that has also claimed some of its items. It wakes none, and returns the wakes
// that the claim has missed.
func (l *Lane) FoundByClaim(ids []int64, claimed []machine.Item) (missing map[int64]Wake) {
	l.found(arrivals.Found{Lowest: slices.Min(ids)})
	l.lanes.news.found()
	missing = make(map[int64]Wake, len(ids))
	announced := false
	for _, id := range ids {
		missing[id] = Wake{ID: id, Swept: true}
		if !l.streaming() || l.known.add(id) {
			l.countPassed(1)
		} else {
			announced = true
		}
	}
	if announced { // the stream was quicker than the reply
		l.queue.Overtake(func(id int64, _ time.Time) bool {
			_, isNew := missing[id]
			return isNew
		})
	}
	for i := range claimed {
		delete(missing, claimed[i].ID)
	}
	return missing
}

// found takes new items that the stream may not have announced yet.
//
// Those of a large transaction are left to the stream for bulkPatience. Under a high load, the stream is always a little
// late. A sweep for each such transaction would compete with its wakes, and in an ordered lane read the first item of
// every line.
func (l *Lane) found(items arrivals.Found) {
	l.start.lower(items.Lowest)
	if items.Lowest != 0 {
		l.bookmark.hasNew.Store(true)
		if !l.sawOpen.Swap(true) {
			l.queue.Notify()
		}
	}
	if len(items.Due) > 0 {
		l.lanes.news.found()
	}
	l.wakeFound(items.Due)
	switch {
	case len(items.Bulk) == 0:
	case l.stalled(): // a sweep would read the whole backlog again
		l.wakeFound(items.Bulk)
	default:
		l.hasBulk.Store(true)
		if !l.streaming() {
			l.sweepForBulk()
		}
	}
}

func (l *Lane) wakeFound(ids []int64) {
	for _, id := range ids {
		l.wakeNew(Wake{ID: id, Swept: true})
	}
}

// sweepForBulk requests a sweep if found has left items to the stream.
func (l *Lane) sweepForBulk() {
	if l.hasBulk.Swap(false) {
		l.Sweep(LargeTransaction)
	}
}

func (ls *Lanes) sweepForBulks() {
	for _, l := range ls.all {
		l.sweepForBulk()
	}
}

// sweptLeast is how many items a sweep must have claimed for a search through all wakes to pay.
const sweptLeast = 100

// Claimed tells of the items of a claim that has committed, so many of which no wake from the stream has found. The sweep
// of a backlog runs ahead of the stream, and its items need no wakes any more.
func (l *Lane) Claimed(items []machine.Item, swept int) {
	l.countPassed(int64(len(items)))
	if swept < sweptLeast {
		return
	}
	ids := make([]int64, len(items))
	for i := range items {
		ids[i] = items[i].ID
		l.known.add(ids[i])
	}
	slices.Sort(ids)
	l.queue.Overtake(func(id int64, commit time.Time) bool {
		_, claimed := slices.BinarySearch(ids, id)
		return claimed && commit.Before(items[0].ClaimedAt) // after a restore, other items get the same ids
	})
}
