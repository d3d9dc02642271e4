package relay

import (
	"cmp"
	"crypto/rand"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/homewatch"
	"github.com/weir-relay/weir/relay/internal/olditems"
	"github.com/weir-relay/weir/relay/internal/presence"
	"github.com/weir-relay/weir/relay/internal/sieve"
	"github.com/weir-relay/weir/relay/schedule"
)

// lane delivers one exporter's items:
//
//	queue ─▶ claim ─▶ dispatch ─▶ call (a goroutine each) ─▶ settle
//
// ORDER: free slots and rate-limit tokens, the claim, the call, the settle. Wakes that arrive during a claim form the
// next claim, and outcomes that arrive during a settle the next settle. So batches grow with the load, and nothing
// waits for a batch to fill.
type lane struct {
	name    string
	order   machine.Order
	owner   string
	mark    string // of its claims and settles, to find those that hang
	export  exporter.Exporter
	key     func(*machine.Item) string // nil if items may be in flight together
	redact  func(string) string        // may be nil
	limits  exporter.Limits            // with Batch 1 if items have keys
	depth   int                        // the most items of one run in a call
	runTime time.Duration              // how long a run may keep its slot
	shared  time.Duration              // see sharedPause
	store   *machine.Store             // reads, and has the policy
	home    *homewatch.Watch           // has the store that claims and settles
	peers   *presence.Presence         // the other relays; nil in some tests
	old     *olditems.Keeper           // nil unless the provider bills
	trouble *troubles                  // the steps that fail
	log     *slog.Logger
	db      machine.DB

	sharedRate *schedule.Rate // that of flow, if the database's relays share it; otherwise nil

	recognises bool // see exporter.Recognising

	observers *observers // of its events

	queue         *schedule.Queue       // which items to claim
	wakesWentLast bool                  // the last claim was by wakes, not by a sweep; only for claimLoop
	deferred      time.Duration         // the longest delay of items that went back only to wait their turn; only for claims
	flow          *schedule.Flow        // how many items to claim
	waiting       keyQueues             // claimed items that wait for others with their keys
	settling      settleQueue           // outcomes that wait to be written
	settled       map[machine.State]int // items by the state that they were settled in; only for settle

	unclaimed     *sieve.Sieve[schedule.Wake] // items whose claims have failed
	unwritten     *sieve.Sieve[settlement]    // outcomes whose settles have failed
	telling       sync.Mutex                  // held by tellRefused
	skipped       map[int64]time.Time         // when a claim first skipped an item that was due; only for claims, like the following
	sweepFailed   time.Time                   // when a sweep last failed for its rows
	partWentLast  bool                        // the last claim was of a part of unclaimed
	newestClaimed int64                       // the highest id so far
	claimsRefused bool                        // the claim of a newer item is refused

	swept  sweptPages  // what sweeps have claimed ahead of the stream
	news   *news       // for the lookout
	paging atomic.Bool // a sweep has more pages to read
	// floor is where sweeps begin without a stream, so that they pass over what an old snapshot keeps of settled items.
	// Polls raise it. Whoever sees an open item below it lowers it, at the latest the relay's next check.
	floor atomic.Int64

	history history
	seen    atomic.Pointer[lastCheck] // the last check; nil if it failed
	combed  time.Time                 // when an overdue item last caused a sweep; only for watch

	streaming atomic.Bool   // the stream sends wakes
	polls     atomic.Bool   // Run has no stream, and another poll follows within a second
	stopping  atomic.Bool   // it claims no more
	begun     sync.Once     // closes reached
	reached   chan struct{} // closed once the database has responded
	unsettled atomic.Int64  // items that a stop left leased
	taken     atomic.Int64  // when a claim last returned items, in Unix nanoseconds
	sent      atomic.Int64  // when the last call with outcomes began, in Unix nanoseconds
	progress  atomic.Int64  // when run began, or the lane last made progress, in Unix nanoseconds
	passing   sync.Mutex    // held by Pass and Drain
}

// runLongest is how long a run may keep its slot. Runs are claimed for a quarter of that, so this ends only those whose
// calls have become slow. Like every call, those of a run also end before their lease does.
const runLongest = time.Second

func newLane(c LaneConfig, owner string, store *machine.Store, home *homewatch.Watch, log *slog.Logger, o *observers) *lane {
	l := &lane{
		name:      c.Name,
		order:     c.Order,
		owner:     owner,
		runTime:   runLongest,
		mark:      rand.Text(),
		export:    c.Exporter,
		limits:    currentLimits(c.Exporter.Limits()),
		store:     store.Within(cmp.Or(c.Horizon, store.Policy().Horizon)),
		home:      home,
		log:       log.With("lane", c.Name),
		observers: o,
		trouble:   &troubles{},
		news:      newNews(),
		settling:  settleQueue{added: make(chan struct{}, 1)},
		settled:   map[machine.State]int{},
		reached:   make(chan struct{}),
	}
	if keyed, ok := c.Exporter.(exporter.Keyed); ok {
		l.key, l.limits.Batch = keyed.Key, 1
	}
	l.depth = 1
	if ordered, ok := c.Exporter.(exporter.Ordered); ok && ordered.KeepsOrder(c.Exporter) {
		l.depth = l.limits.Batch
	}
	l.queue = schedule.NewQueue(schedule.QueueBound)
	l.sharedRate = newSharedRate(c)
	l.flow = schedule.NewSharedFlow(l.limits, cmp.Or(c.Rate, l.sharedRate, schedule.NewRate(l.limits.Rate)))
	if elastic, ok := c.Exporter.(exporter.Elastic); ok && elastic.Stretches() {
		l.flow.Stretch()
	}
	l.unclaimed = sieve.New(func(w schedule.Wake) int64 { return w.ID })
	l.unwritten = sieve.New(func(s settlement) int64 { return s.item.ID })
	l.history.keeps = c.History
	return l
}

// newSharedRate returns the rate of a lane that shares it with the other relays of its database, or nil if it doesn't.
// Whoever gives the lane a rate also adjusts that.
func newSharedRate(c LaneConfig) *schedule.Rate {
	sharing, ok := c.Exporter.(exporter.Sharing)
	if !ok || !sharing.SharesRate() || c.Rate != nil {
		return nil
	}
	return schedule.NewRate(c.Exporter.Limits().Rate)
}

// ordered reports whether items may wait for others.
func (l *lane) ordered() bool { return l.order != "" && l.order != machine.BestEffort }

// within returns the store of the current history with the lane's horizon, or nil if there is none.
func (l *lane) within(store *machine.Store) *machine.Store {
	if store == nil {
		return nil
	}
	return store.Within(l.store.Policy().Horizon)
}

func (l *lane) noteProgress() {
	l.begun.Do(func() { close(l.reached) })
	l.progress.Store(time.Now().UnixNano())
}

// finish passes outcomes on to settle.
func (l *lane) finish(items []machine.Item, outcomes []exporter.Outcome) {
	l.settling.add(items, outcomes)
	l.flow.Done(items)
}

// lastCheck describes the waiting items of a lane, as of the last check of the database. It is valid until until.
type lastCheck struct {
	until     time.Time
	oldest    time.Duration           // age of the oldest open item; 0 if there is none
	attention map[machine.State]int64 // items that wait for a person
	halts     int64                   // the item behind which a stopped line waits, or 0
}

// checked returns the last check, or nil if there is no valid one.
func (l *lane) checked() *lastCheck {
	if s := l.seen.Load(); s != nil && time.Now().Before(s.until) {
		return s
	}
	return nil
}

// keyOf returns the exporter's key of an item. If the exporter panics, it returns "", and sending the item will show
// the panic.
func (l *lane) keyOf(it *machine.Item) (key string) {
	if l.key == nil {
		return ""
	}
	defer func() {
		if recover() != nil {
			key = ""
		}
	}()
	return l.key(it)
}
