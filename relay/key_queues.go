package relay

import (
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

// Some providers allow only one call at a time for each key, such as a customer. This file queues claimed items in
// memory while another item with the same key is in flight.

// These constants limit the queues. A key's queue holds as many items as its calls can send within queueSpan, between
// minKeyQueue and maxKeyQueue. Once all queues together hold maxQueuedItems, none grows beyond minKeyQueue. Further
// items are handed back to the table, so that busy keys leave room for the others.
const (
	queueSpan      = 250 * time.Millisecond
	minKeyQueue    = 4
	maxKeyQueue    = 128
	maxQueuedItems = 4 * schedule.MaxClaim
)

// keyQueues holds the items that wait for another item with their key, by key.
type keyQueues struct {
	mu    sync.Mutex
	keys  map[string]*keyQueue
	items int // in all queues together
}

// keyQueue holds the items of one key that wait while a call for that key is in flight.
type keyQueue struct {
	waiting []claimedItem
	free    time.Time     // estimated time at which the next item that is handed back can be sent
	took    time.Duration // how long the key's last call took
}

// room returns the queue's capacity, including the items that are in it.
func (q *keyQueue) room() int {
	if q.took == 0 { // the duration of a call isn't known yet
		return minKeyQueue
	}
	return min(max(int(queueSpan/q.took), minKeyQueue), maxKeyQueue)
}

// wait returns the delay for an item that is handed back because the queue is full: the estimated time to send the
// queued items, and those that were handed back earlier. A slow call counts as only queueSpan, since the next calls may
// be quick again.
func (q *keyQueue) wait(now time.Time) time.Duration {
	pace := min(q.took, queueSpan)
	behind := now.Add(time.Duration(len(q.waiting)+1) * pace)
	if q.free.Before(behind) {
		q.free = behind
	}
	q.free = q.free.Add(pace)
	return q.free.Sub(now)
}

// join queues h behind the call that is in flight for its key. If there is no such call, first is true, and the caller
// sends h at once. If the queue is full, the caller hands h back with the delay back. usual is how long a call usually
// takes.
func (k *keyQueues) join(key string, h claimedItem, usual time.Duration) (first bool, back time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	q := k.keys[key]
	switch {
	case q == nil:
		if k.keys == nil {
			k.keys = map[string]*keyQueue{}
		}
		k.keys[key] = &keyQueue{took: usual}
		return true, 0
	case h.pass || len(q.waiting) < q.room() && (len(q.waiting) < minKeyQueue || k.items < maxQueuedItems):
		q.waiting = append(q.waiting, h)
		k.items++
		return false, 0
	}
	return false, max(q.wait(time.Now()), time.Nanosecond)
}

// next removes and returns the next item of a key whose call has ended. took is that call's duration. If the queue is
// empty, the key no longer counts as in flight.
func (k *keyQueues) next(key string, took time.Duration) (next claimedItem, more bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	q := k.keys[key]
	q.took = took
	if len(q.waiting) == 0 {
		delete(k.keys, key)
		return claimedItem{}, false
	}
	next, q.waiting = q.waiting[0], q.waiting[1:]
	k.items--
	return next, true
}

// drain removes and returns all items that wait. Those in flight aren't affected.
func (k *keyQueues) drain() (waiting []claimedItem) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, q := range k.keys {
		waiting = append(waiting, q.waiting...)
		q.waiting = nil
	}
	k.items = 0
	return waiting
}

// busy reports whether at least minKeyQueue items are queued, which suggests that new items have busy keys too.
func (k *keyQueues) busy() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.items >= minKeyQueue
}

// anyWaits reports whether an item waits for another with its key.
func (k *keyQueues) anyWaits() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.items > 0
}

// waits reports whether any item is queued for key. A call for key must be in flight.
func (k *keyQueues) waits(key string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.keys[key].waiting) > 0
}

// inFlight returns the keys that have a call in flight, in the format of machine.Overflow.Busy.
func (k *keyQueues) inFlight() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	keys := make([]string, 0, len(k.keys))
	for key := range k.keys {
		keys = append(keys, strings.ReplaceAll(key, "\x00", " "))
	}
	return keys
}

// spare returns 1 if no item with key is in flight, and otherwise 0.
func (k *keyQueues) spare(key string) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.keys[key] != nil {
		return 0
	}
	return 1
}

// room returns how many more items with key may be claimed. A queue is filled again once half of it has been sent.
func (k *keyQueues) room(key string, usual time.Duration) int {
	if due.IsUnkeyed(key) {
		return schedule.MaxClaim
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	q := k.keys[key]
	if q == nil {
		return 1 + (&keyQueue{took: usual}).room()
	}
	room := q.room()
	if len(q.waiting) > room/2 || len(q.waiting) >= minKeyQueue && k.items >= maxQueuedItems {
		return 0
	}
	return room - len(q.waiting)
}
