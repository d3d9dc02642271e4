package relay

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/delivery/takeover"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Relay delivers a database's items.
type Relay struct {
	config   Config
	log      *slog.Logger
	store    *machine.Store
	home     *homewatch.Watch
	peers    *presence.Presence
	lifeline *takeover.Lifeline // shows other relays that this one is alive
	takeover *takeover.Watch    // detects dead relays, and frees their items
	counter  *checkpoint.Counter
	due      *due.Lanes
	trouble  *troubles
	unread   *unreadSources
	stream   *replication.Stream // nil if the relay polls
	lanes    []*lane

	draining sync.Mutex  // held by Drain
	stopping atomic.Bool // Run has stopped claiming

	scraped     atomic.Int64                // Unix time of the latest scrape
	stateCounts atomic.Pointer[stateCounts] // for the metrics while the relay doesn't read the WAL; nil if unknown
	audited     atomic.Bool                 // the latest audit for incomplete items has succeeded

	mu         sync.Mutex
	incomplete HalvesStatus
	forgotten  []checkpoint.ForgottenSlot
}

// stateCounts is a snapshot of the number of items in each state. A relay that doesn't read the WAL needs one for its
// metrics, since it can't keep the counts up to date itself.
type stateCounts struct {
	counts machine.Counts
	at     time.Time // when the counts were accurate
}

// New returns a relay. It does nothing before Run, Drain or Pass.
func New(c Config) (*Relay, error) {
	attemptsSet := setsAttempts(c.Policy)
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	m, err := newMetrics(c.Registerer)
	if err != nil {
		return nil, fmt.Errorf("relay: register metrics: %w", err)
	}
	r := &Relay{
		config:  c,
		log:     c.Logger,
		store:   machine.NewStore(c.Pool, c.Policy),
		counter: checkpoint.NewCounter(c.Pool, c.Logger),
	}
	r.home = newHomeWatch(c, r.store)
	r.peers = newPresence(r)
	r.home.StartedAt = r.peers.Self().StartedAt
	r.lifeline = newLifeline(c)
	r.takeover = newTakeoverWatch(r)
	r.trouble = &troubles{}
	embedded := c.ties().Servers == nil // only weir run can set Servers
	r.unread = newUnreadSources(c.Pool, c.Logger, embedded)
	r.due = newDueLanes(r)
	shared := &relayShared{config: c, home: r.home, peers: r.peers, trouble: r.trouble, dueLanes: r.due}
	shared.attemptsSet = attemptsSet
	for _, lc := range c.Lanes {
		observers := newObservers(lc, m, c.Hooks, c.Logger)
		l, err := newLane(lc, shared, r.store, observers)
		if err != nil {
			return nil, fmt.Errorf("relay: lane %s: %w", lc.Name, err)
		}
		r.lanes = append(r.lanes, l)
	}
	if c.Replication != nil {
		rc := *c.Replication
		rc.DB, rc.Logger = c.Pool, c.Logger
		f := follower{r.counter, r.due}
		r.stream = replication.New(rc, f, f)
		r.home.RetiredAt = func() time.Time { return r.stream.Status().RetiredAt }
		r.counter.Lag = func() time.Duration {
			lag, _ := r.stream.Lag()
			return lag
		}
	}
	if err := c.Registerer.Register(&collector{r}); err != nil {
		return nil, fmt.Errorf("relay: register metrics: %w", err)
	}
	return r, nil
}

// laneNamed returns one of the relay's lanes, or nil.
func (r *Relay) laneNamed(name string) *lane {
	for _, l := range r.lanes {
		if l.name == name {
			return l
		}
	}
	return nil
}

// UnsettledError reports that the relay stopped without saving some outcomes: the database didn't take them within
// Config.Grace, or a call didn't return. After their leases have expired, the items are sent again under the same
// identifiers. Test with errors.As.
type UnsettledError struct{ Items int64 }

func (e *UnsettledError) Error() string {
	return fmt.Sprintf("relay: stopped without saving the outcomes of %d items: they are sent again, under the same identifiers, after their leases have expired", e.Items)
}

// HalvesStatus counts incomplete items, as of the last audit of all items. A complete item has one row in weir.outbox
// and one in weir.deliveries.
type HalvesStatus struct {
	Unstaged int `json:"unstaged"` // without a row in weir.deliveries: never sent
	Orphaned int `json:"orphaned"` // without a row in weir.outbox: nothing to send
}
