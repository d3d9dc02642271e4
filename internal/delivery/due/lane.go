package due

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due/queue"
	"github.com/weir-relay/weir/machine"
)

// Wake is the id of an item that may be due, with what is known of how it was found.
type Wake = queue.Wake

// Bound is how many due ids a lane keeps in memory, and how many timers. Any further ones become a sweep.
const Bound = queue.Bound

// LaneConfig is what a Lane has to know of the lane that it serves.
type LaneConfig struct {
	Name  string
	Order machine.Order
	Store *machine.Store // for reading
	Log   *slog.Logger
	// Claimant describes the relay and the lane to the store.
	Claimant func() machine.Claimer
	// Refused reports whether the database refuses to change an item. The lane tries those apart from all others.
	Refused func(id int64) bool
	// CanSend reports whether the destination takes items. Otherwise the lane only probes it, or waits.
	CanSend func() bool

	// Keyed reports that the exporter gives items keys, such as a provider's customers.
	Keyed bool
	// KeyOf returns that key, or "".
	KeyOf func(*machine.Item) string
	// Messages reports that the keys only keep single messages in order, as a webhook's do. Tenants then take turns before
	// keys do, and items that were never sent go before retries.
	Messages bool

	Events Events
}

// Events tell a lane what was found. None may be nil, or block.
type Events struct {
	Inserted func()              // the stream has announced a new item
	Woken    func(source string) // the stream has announced a due item, by "insert" or "update"
	Missed   func(items int)     // so many woken items couldn't be claimed yet
	Behind   func()              // a woken item waits behind another in its line
	Swept    func()              // a sweep has read its last page
}

// Lane finds the due items of one lane.
//
// Any goroutine may call the methods in this file, and those in new_items.go and reasons.go, which tell of items. ONLY
// THE CLAIMER'S GOROUTINE TAKES ITEMS OUT, with the methods in next.go, turns.go and sweep.go.
type Lane struct {
	config LaneConfig
	lanes  *Lanes

	queue     *queue.Queue
	known     recentIDs   // new items that need no further wake
	hasBulk   atomic.Bool // items of a large transaction were left to the stream; the lookout sweeps if that is late
	paging    atomic.Bool // a sweep has more pages to read
	postponed atomic.Bool // a sweep waits until the lane is no longer stalled
	sawOpen   atomic.Bool // a look has found open items, due or not
	start     start
	bookmark  bookmarkTrigger

	taker           taker
	sweptForOverdue time.Time // when an overdue item last caused a sweep; only the relay's check uses it
}

func newLane(c LaneConfig, lanes *Lanes) *Lane {
	l := &Lane{config: c, lanes: lanes, queue: queue.New(Bound)}
	l.bookmark.due = make(chan struct{}, 1)
	l.bookmark.stride = unorderedStride
	if l.ordered() {
		l.bookmark.stride = orderedStride
	}
	return l
}

// ordered reports whether items may wait for others.
func (l *Lane) ordered() bool { return l.config.Order != "" && l.config.Order != machine.BestEffort }

func (l *Lane) streaming() bool { return l.lanes.streaming.Load() }

// Wake tells of an item that may be due now.
func (l *Lane) Wake(id int64) { l.queue.Wake(Wake{ID: id}) }

// Expect tells of items whose leases end after delay.
func (l *Lane) Expect(ids []int64, delay time.Duration) {
	when := time.Now().Add(delay + queue.LeaseSlack)
	for _, id := range ids {
		l.queue.WakeAt(id, when)
	}
}

// streamFirst is how much later than the stream a lane wakes its own retries. A stream that is current replaces that
// timer, and one that is late delays no retry.
const streamFirst = 20 * time.Millisecond

// Settled tells of items that this relay has moved to a state. delays says when those that are pending are due again.
func (l *Lane) Settled(state machine.State, ids []int64, delays map[int64]time.Duration) {
	streaming := l.streaming()
	for _, id := range ids {
		switch {
		case !state.Open() && !streaming: // a poll may have set a timer for its lease
			l.queue.Drop(id)
		case state == machine.Pending && streaming:
			l.queue.WakeAt(id, time.Now().Add(delays[id]+streamFirst))
		}
	}
}

// WakeSuccessors wakes the items that were waiting in line behind some that this relay has settled, and reports whether
// there are any. If it can't read them, a sweep finds them.
func (l *Lane) WakeSuccessors(ctx context.Context, settled []machine.Item) bool {
	ids, err := l.config.Store.Successors(ctx, l.config.Claimant(), settled)
	if err != nil {
		l.config.Log.Warn("couldn't look up the next items of some ordering keys; searching the table for them instead", "error", err)
		l.Sweep(SuccessorsUnknown)
	}
	for _, id := range ids {
		l.queue.WakeHead(id)
	}
	return len(ids) > 0
}

// Called tells how a call with an item has ended, which decides about the next turn of its key.
func (l *Lane) Called(key string, it *machine.Item, failed bool) {
	l.queue.Tried(l.tenantOf(it), turnOf(key, it), failed)
}

// State says how much a lane has to do.
type State struct {
	Ready    int  // ids that are due
	Later    int  // ids with timers
	Sweeping bool // a sweep is owed, other than one that a stalled lane has postponed
	Paging   bool // a sweep has read some pages, and has more to read
}

// State returns how much the lane has to do.
func (l *Lane) State() State {
	s := State{Paging: l.paging.Load()}
	s.Ready, s.Later, s.Sweeping = l.queue.Depth()
	return s
}

// DueBefore reports whether the lane knows of an item that is due now, or will be before a time.
func (l *Lane) DueBefore(when time.Time) bool {
	return l.State().Ready > 0 || l.queue.TimerBefore(when)
}
