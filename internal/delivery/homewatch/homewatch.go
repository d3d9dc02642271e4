// Package homewatch keeps track of which copy of its database a relay works in, and whether it may send from it.
package homewatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// Status says which copy of its database the relay works in, and whether it may send.
type Status struct {
	// Kind is the result of the last check; "" before the first.
	Kind home.Kind
	// Away reports that the relay sends nothing until a person has adopted the database.
	Away    bool
	History string
}

func (s Status) String() string {
	if s.Away {
		return fmt.Sprintf("this database %s, and the original database may still be in use: run weir adopt", s.Kind)
	}
	return fmt.Sprintf("this database %s", s.Kind)
}

// Watch has the store with which lanes claim and settle, and which is bound to the current history. It checks the
// history regularly, and whenever somebody suspects a change.
type Watch struct {
	Looker home.Looker
	// StartedAt identifies the relay in weir.relays. Set it before the first check.
	StartedAt time.Time
	// RetiredAt, unless it is nil, returns replication.Status.RetiredAt.
	RetiredAt func() time.Time

	base   *machine.Store
	log    *slog.Logger
	signal chan struct{} // wakes the job

	suspected atomic.Bool // the next run of the job has to check
	met       atomic.Bool // the relay has met another since it last attended

	mu      sync.Mutex
	store   *machine.Store // nil if the relay may not send, or doesn't know yet
	status  Status
	changed chan struct{} // closed at the next change of store
	memory  memory

	claimed atomic.Pointer[machine.Item] // the last one with a route
	witness atomic.Pointer[machine.Item] // what claimed was when a change was first suspected
}

// New returns a watch that hasn't checked yet. It binds copies of base to the histories that it finds.
func New(looker home.Looker, base *machine.Store, log *slog.Logger) *Watch {
	return &Watch{
		Looker: looker, base: base, log: log, signal: make(chan struct{}, 1), changed: make(chan struct{}),
		memory: memory{claims: map[string]machine.Item{}},
	}
}

// Current returns the store with which to claim and settle, or nil if there is none.
func (h *Watch) Current() *machine.Store {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.store
}

// Wait waits until there is a store, and returns it. It returns nil if ctx ends first.
func (h *Watch) Wait(ctx context.Context) *machine.Store {
	for {
		h.mu.Lock()
		store, changed := h.store, h.changed
		h.mu.Unlock()
		if store != nil {
			return store
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// Latest returns the result of the last check.
func (h *Watch) Latest() Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.status
}

// Suspect requests a check, since connections broke, or due rows couldn't be claimed.
func (h *Watch) Suspect() {
	h.witness.CompareAndSwap(nil, h.claimed.Swap(nil))
	h.checkSoon()
}

func (h *Watch) checkSoon() {
	h.suspected.Store(true)
	select {
	case h.signal <- struct{}{}:
	default:
	}
}

// These are the pauses between two checks.
const (
	Interval      = time.Minute            // while the relay may send
	awayInterval  = 2 * time.Second        // while it may not, since a person may adopt the database at any time
	awaitInterval = 250 * time.Millisecond // while it awaits the other relays in a new history
	leastInterval = 100 * time.Millisecond // in any case
)

// Job checks the history. worked reports whether anything was sent since its last call: only then does
// weir.home need an update. checked gets the result of each check.
func (h *Watch) Job(worked func() bool, checked func(error)) job.Job {
	var looked time.Time
	var failed bool
	every := min(Interval, h.base.Policy().Horizon/4)
	return job.Paced(job.Job{Wake: h.signal, Least: leastInterval}, func(ctx context.Context) time.Duration {
		awaited := h.suspected.Swap(false) || failed || h.Current() == nil // claims may depend on the check
		if !awaited {
			ctx = connect.Patient(ctx, true)
		}
		if awaited || worked() || time.Since(looked) >= every {
			looked = time.Now()
			err := h.check(ctx)
			failed = err != nil // after a failed check, the database may return as a copy
			if err == nil || ctx.Err() == nil {
				checked(err)
			}
		}
		switch {
		case failed || h.Latest().Away:
			return awayInterval
		case h.Current() == nil:
			return awaitInterval
		}
		return leastInterval + attendEvery(h.base.Policy())
	})
}

// attend records in weir.home that a relay works here.
func (h *Watch) attend(ctx context.Context, at machine.Home) error {
	met := h.met.Swap(false)
	seen, err := h.Looker.Attend(ctx, at)
	if err != nil {
		h.met.CompareAndSwap(false, met)
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.memory.attended = seen
	return nil
}

// attendEvery returns how often weir.home is updated: often enough for a short horizon.
func attendEvery(p machine.Policy) time.Duration { return min(30*time.Second, p.Horizon/4) }

// check checks the history, and adopts the database if relays may do that by themselves.
func (h *Watch) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	looker := h.Looker
	h.mu.Lock()
	looker.Attended = h.memory.attended
	h.mu.Unlock()
	looker.Claimed = h.witness.Load()
	began := time.Now()
	found, err := looker.Look(ctx)
	if err != nil {
		return err
	}
	if found.Unasked != nil {
		h.log.Warn("weir couldn't learn whether Postgres's new timeline comes from a failover or a restore", "error", found.Unasked)
	}
	status := Status{Kind: found.Kind, Away: !found.Kind.Goes(), History: found.Server.History.String()}
	if status.Away {
		h.Update(nil, status)
		return nil
	}
	witness := h.leave(status)
	if found.Kind != home.Same {
		return h.adopt(ctx, found, witness)
	}
	if recorded, err := h.arrive(ctx, found, witness, began); recorded || err != nil {
		return err
	}
	h.witness.CompareAndSwap(looker.Claimed, nil)
	at := found.Record.Home()
	names := found.Record.Name == "" && h.Looker.Name != ""
	if found.NewAddress() || names || h.met.Load() || found.Server.Now.Sub(found.Record.SeenAt) >= attendEvery(h.base.Policy()) {
		// This comes before any item is sent, so that a copy made a moment later shows that a relay worked here.
		if err := h.attend(ctx, at); errors.Is(err, home.ErrMoved) {
			h.Suspect() // check again
			return nil
		} else if err != nil {
			return err
		}
	}
	h.Update(h.base.At(at), status)
	return nil
}

// Now checks until it is known whether the relay may send, and returns the store.
func (h *Watch) Now(ctx context.Context) (*machine.Store, error) {
	for {
		if err := h.check(ctx); err != nil {
			return nil, err
		}
		if store := h.Current(); store != nil {
			return store, nil
		}
		if status := h.Latest(); status.Away {
			return nil, fmt.Errorf("relay: nothing is sent: %v", status)
		}
		if err := wait.For(ctx, leastInterval); err != nil {
			return nil, err
		}
	}
}

// Update stores the result of a check, and logs a change.
func (h *Watch) Update(store *machine.Store, status Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if status.Away && h.status != status {
		h.log.Error("nothing is sent: this database "+status.Kind.String(), "history", status.History,
			"hint", "the original database may still be in use: run weir adopt",
			"problem", delivery.OnACopy.Code)
	}
	if h.store != nil && store != nil && h.store.Home() == store.Home() {
		store = h.store
	}
	if h.store != store {
		h.store = store
		close(h.changed)
		h.changed = make(chan struct{})
	}
	h.status = status
}
