// Package presence lets the relays on a database know each other, by weir.relays. It keeps this relay's row there, and
// compares its lanes with those of the others, so that two relays never send the same usage to different places.
package presence

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// Presence knows the other relays on the database, and tells them about this one. If two of them would send a lane's
// usage to different places, only one may send. So no lane claims before Presence allows it.
type Presence struct {
	db      DB
	store   *machine.Store
	log     *slog.Logger
	host    Host
	news    chan struct{} // wakes the job
	hurried atomic.Bool   // a report should not wait

	view
	me       home.Relay // as the others know it; its maps are never changed
	joined   bool
	until    time.Time     // the others consider this relay alive at least until then
	changed  chan struct{} // closed when until or a lane's Aside changes
	at       time.Time     // of the last report; zero if it failed, and others and unserved are out of date
	compared []home.Relay  // the others as of the last report
	unserved []string      // lanes with open items that no relay has
}

// DB is the relay's pool.
type DB interface {
	machine.DB
	BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error)
}

// Host is the relay that a Presence speaks for. Run and Report call it.
type Host interface {
	// Describe brings what the others know of the lanes up to date.
	Describe(ctx context.Context, lanes map[string]home.Lane)
	// Saw gets the relays that a report has found, before a lane may claim by that report.
	Saw(me home.Relay, others []home.Relay)
	// Reported gets the result of each report of Run.
	Reported(err error)
	// ScopesChanged is called when items that were left to other relays may be this relay's: their scopes have changed,
	// or one of them has gone.
	ScopesChanged()
	// ClaimedIn returns the history of the relay's latest claims, or "".
	ClaimedIn() string
}

// New returns the presence of the relay me, which hasn't joined yet.
func New(db DB, store *machine.Store, log *slog.Logger, me home.Relay, host Host) *Presence {
	return &Presence{db: db, store: store, log: log, host: host, me: me, news: make(chan struct{}, 1), changed: make(chan struct{})}
}

// Self returns this relay as the others know it.
func (p *Presence) Self() home.Relay {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.me
}

// take stores how the others know this relay since began.
func (p *Presence) take(me home.Relay, began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.me, p.joined, p.until = me, true, began.Add(home.PresentFor)
	close(p.changed)
	p.changed = make(chan struct{})
}

// Glance reads the other relays, and returns this one with the lanes that it would have to leave to them.
func (p *Presence) Glance(ctx context.Context) (home.Relay, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	began := time.Now()
	me, others, err := home.Glance(ctx, p.db, p.Self())
	if err == nil {
		p.see(me, others, began)
	}
	return me, err
}

// Sends reports whether every lane may send.
func (p *Presence) Sends() bool {
	for name := range p.Self().Lanes {
		if why, _ := p.Holds(name); why != "" {
			return false
		}
	}
	return true
}

// Holds returns why a lane may not claim now, or "" if it may. changed is closed when that may have changed.
func (p *Presence) Holds(lane string) (why string, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case timeout.Left(p.until) <= 0:
		why = "weir.relays can't be read and written, so this relay can't rule out that another relay sends this lane's " +
			"usage elsewhere"
	case p.me.Lanes[lane].Aside == home.NeedsName:
		why = home.NeedsName + ": " + home.NameAdvice
	case keyaccount.IsUnread(p.me.Lanes[lane].Aside):
		why = p.me.Lanes[lane].Aside
	case p.me.Lanes[lane].Aside != "" && p.me.Destinations.Forbids(lane, p.me.Lanes[lane]) != "":
		why = p.me.Lanes[lane].Aside + ": " + home.MoveAdvice(lane)
	case p.me.Lanes[lane].Aside != "":
		why = p.me.Lanes[lane].Aside + ": give both relays the same destination, or stop the relay whose " +
			"destination is wrong. The remaining relay then sends the items"
	}
	return why, p.changed
}

// known reports whether the relay knows which relay may send.
func (p *Presence) known() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return timeout.Left(p.until) > 0
}

// Scopes returns the scope of this relay in a lane, and the scopes of others that differ.
func (p *Presence) Scopes(lane string) (ours machine.Scope, others []machine.Scope) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.me.Lanes[lane].Scope, p.leaves[lane]
}

// Status returns the other relays, and the lanes that no relay has, or nil if that isn't known.
func (p *Presence) Status() (others []home.Relay, unserved []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at.IsZero() || time.Since(p.at) > 3*home.PresentEvery {
		return nil, nil
	}
	return append([]home.Relay{}, p.others...), append([]string{}, p.unserved...)
}

// Expect makes the next report come soon, unless the last one has found the relays with these start times, this one among
// them. So a relay that has come or gone is known at once, and one that others took for dead joins again.
func (p *Presence) Expect(started []time.Time) {
	p.mu.Lock()
	known := append([]home.Relay{p.me}, p.others...)
	joined := p.joined
	p.mu.Unlock()
	isGone := func(r home.Relay) bool { return !slices.ContainsFunc(started, r.StartedAt.Equal) }
	if joined && (len(started) != len(known) || slices.ContainsFunc(known, isGone)) {
		p.Hurry()
	}
}

// Await waits until no other relay keeps a lane from claiming. It returns false if ctx ends first. While it is known that
// another relay sends in the lane, it calls standsAside after each report.
func (p *Presence) Await(ctx context.Context, lane string, standsAside func()) bool {
	for {
		why, changed := p.Holds(lane)
		if why == "" {
			return true
		}
		if p.known() {
			standsAside()
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
	}
}
