package relay

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/machine"
)

// Relays on the same database know each other by weir.relays. This file keeps the relay's row there, and compares its
// lanes with those of the others, so that two relays never send the same usage to different places.

// glanceEvery is the time between two checks of a relay that may not send, or that couldn't report that it is alive.
const glanceEvery = time.Second

// joiningTakes is how long a new relay waits for the lock of weir.relays without a word. Relays that start together on a
// busy machine hold it in turns.
const joiningTakes = 10 * time.Second

// run reports to weir.relays that the relay is alive, from next until ctx ends. Then it removes the relay.
func (p *presence) run(ctx context.Context, lanes []*lane, next time.Time) {
	swept := time.Now()
	step := func(ctx context.Context) time.Duration {
		if !p.known() { // no lane claims until it is
			ctx = connect.Patient(ctx, false)
		}
		if now := time.Now(); p.hurried.Swap(false) || !now.Before(p.nextReading(next)) || p.free(ctx) {
			next = now.Add(home.PresentEvery)
			if err := p.report(ctx, lanes); err == nil {
				p.trouble.works(p.log, "", StepRelays)
			} else if machine.IsLocked(err) && !p.joined && time.Since(p.self().StartedAt) < joiningTakes {
				next = now
				return glanceEvery
			} else if ctx.Err() == nil {
				next = now
				p.failed(ctx, err)
			}
			p.tell(lanes)
		}
		if now := time.Now(); p.alteredAfter(swept) { // items that were left to others may be this relay's now
			for _, l := range lanes {
				l.queue.RequestSweep()
			}
			swept = now
		}
		if !p.sends() {
			return glanceEvery
		}
		return time.Until(p.nextReading(next))
	}
	job.Run(ctx, p.log, job.Paced(job.Job{Wake: p.news, Least: glanceEvery}, step))
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_ = home.Leave(ctx, p.db, p.self()) // if it fails, the others notice after home.PresentFor
}

// hurry makes the next report come soon.
func (p *presence) hurry() {
	p.hurried.Store(true)
	select {
	case p.news <- struct{}{}:
	default:
	}
}

// report records in weir.relays what this relay sends, and reads what the others do.
func (p *presence) report(ctx context.Context, lanes []*lane) error {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	began := time.Now()
	me := p.self()
	me.Lanes = maps.Clone(me.Lanes)
	for _, l := range lanes {
		lane := me.Lanes[l.name]
		lane.Elsewhere, lane.Waits = l.observers.notices.sentElsewhere(), l.waits()
		lane.ElsewhereItem, lane.ElsewhereKind = l.observers.notices.latestSentElsewhere()
		if placed, ok := l.export.(exporter.Placed); ok {
			lane.Place = placed.Place()
		}
		me.Lanes[l.name] = lane
	}
	me, others, err := p.record(ctx, me)
	if err != nil {
		return err
	}
	for _, l := range lanes {
		l.shareRate(me, others)
	}
	p.take(me, began)
	p.see(me, others, began)
	served := slices.Collect(maps.Keys(me.Lanes))
	for _, r := range others {
		served = slices.AppendSeq(served, maps.Keys(r.Lanes))
	}
	unserved, err := p.store.Unserved(ctx, served)
	if err != nil {
		return err
	}
	p.mu.Lock()
	known, waiting := p.compared, p.unserved
	p.compared, p.unserved, p.at = others, unserved, time.Now()
	p.mu.Unlock()
	for _, r := range others {
		if !slices.ContainsFunc(known, func(k home.Relay) bool { return k.Owner == r.Owner && k.StartedAt.Equal(r.StartedAt) }) {
			p.compare(r)
		}
	}
	for _, lane := range unserved {
		if !slices.Contains(waiting, lane) {
			p.log.Error("items wait for a lane that no relay has", "lane", lane, "hint", "add the lane to the configuration, or correct the producer's column exporter",
				"problem", "unserved.lane")
		}
	}
	return nil
}

// record writes the relay's row, and returns what home.Present does. It locks weir.relays only if the row has to change.
func (p *presence) record(ctx context.Context, me home.Relay) (known home.Relay, others []home.Relay, err error) {
	if p.joined {
		known, others, err = home.Glance(ctx, p.db, me)
		if err != nil {
			return me, nil, err
		}
		renewed, err := home.Renew(ctx, p.db, known)
		if err != nil || renewed {
			return known, others, err
		}
	}
	err = pgx.BeginTxFunc(ctx, p.db, pgx.TxOptions{}, func(tx pgx.Tx) (err error) {
		known, others, err = home.Present(ctx, tx, me)
		return err
	})
	return known, others, err
}

// waits returns why the lane's items wait, and what to do, or "" if they don't.
func (l *lane) waits() string {
	var why []string
	if t, found := l.trouble.hindrance(troubledAfter); found && (t.Lane == "" || t.Lane == l.name) {
		why = append(why, "can't send: "+t.String())
	}
	if t, found := l.trouble.of(l.name, StepRow); found {
		why = append(why, "has items that wait: "+t.Error+" → "+t.Fix)
	}
	if len(why) > 0 {
		return strings.Join(why, "; and it ")
	}
	if why := l.old.waits(); why != "" {
		return why
	}
	s := l.status()
	if s.HaltedBy != 0 {
		return "" // the database shows it to everybody
	}
	return s.Standstill()
}

// compare logs how another relay's lanes differ from this one's.
func (p *presence) compare(r home.Relay) {
	for name, theirs := range r.Lanes {
		ours, both := p.self().Lanes[name]
		if both && (ours.Order != theirs.Order || !ours.Equal(theirs.Scope) || ours.Differs(theirs) != "") {
			p.log.Warn("another relay has the same lane with other settings", "lane", name, "relay", r.Owner, "version", r.Version, "ours", ours, "theirs", theirs,
				"hint", "each relay sends the items that it can; if they would send the same usage to different places, only one sends")
		}
	}
}

// failed handles a failed report. Somebody may have locked the relay's row. As long as the relay can read that no other
// one sends to another place, it continues.
func (p *presence) failed(ctx context.Context, err error) {
	p.mu.Lock()
	p.at = time.Time{}
	p.mu.Unlock()
	p.trouble.failed(p.log, "", StepRelays, "weir.relays not updated; others may think that this relay has ended", err)
	began, me := time.Now(), p.self()
	seen, err := p.glance(ctx)
	if err != nil || !p.joined {
		return
	}
	for name, lane := range me.Lanes {
		if lane.Aside != "" { // only a successful report allows it to send again
			seen.Lanes[name] = lane
		}
	}
	p.take(seen, began)
}

// free reports whether a lane that this relay has left to another one is free now, or isn't for another reason.
func (p *presence) free(ctx context.Context) bool {
	seen, err := p.glance(ctx)
	if err != nil {
		return false
	}
	for name, lane := range p.self().Lanes {
		if lane.Aside != "" && seen.Lanes[name].Aside != lane.Aside {
			return true
		}
	}
	return false
}

// tell reports the lanes that don't send as troubles.
func (p *presence) tell(lanes []*lane) {
	for _, l := range lanes {
		log := l.log
		if p.trouble.fails("", StepRelays) {
			log = slog.New(slog.DiscardHandler) // the log has the reason already
		}
		if why, _ := p.holds(l.name); why != "" {
			p.trouble.failed(log, l.name, StepPlace, "this relay sends nothing in the lane", errors.New(why))
		} else {
			p.trouble.works(l.log, l.name, StepPlace)
		}
	}
}

// presence knows the other relays on the database, and tells them about this one. If two of them would send a lane's
// usage to different places, only one may send. So no lane claims before presence allows it.
type presence struct {
	db      DB
	store   *machine.Store
	log     *slog.Logger
	trouble *troubles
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

func newPresence(c Config, store *machine.Store) *presence {
	me := home.Relay{Owner: c.Owner, Version: c.Version, StartedAt: time.Now().Truncate(time.Microsecond), Lanes: map[string]home.Lane{}, Meters: c.Meters}
	for _, l := range c.Lanes {
		lane := Describe(l.Type, l.Exporter)
		lane.Order, lane.Rules = l.Order, fmt.Sprintf("%.4x", sha256.Sum256([]byte(c.Version+"\x00"+lane.Rules)))
		me.Lanes[l.Name] = lane
	}
	return &presence{db: c.Pool, store: store, log: c.Logger, me: me, trouble: &troubles{}, news: make(chan struct{}, 1), changed: make(chan struct{})}
}

// self returns this relay as the others know it.
func (p *presence) self() home.Relay {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.me
}

// take stores how the others know this relay since began.
func (p *presence) take(me home.Relay, began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.me, p.joined, p.until = me, true, began.Add(home.PresentFor)
	close(p.changed)
	p.changed = make(chan struct{})
}

// glance reads the other relays, and returns this one with the lanes that it would have to leave to them.
func (p *presence) glance(ctx context.Context) (home.Relay, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	began := time.Now()
	me, others, err := home.Glance(ctx, p.db, p.self())
	if err == nil {
		p.see(me, others, began)
	}
	return me, err
}

// sends reports whether every lane may send.
func (p *presence) sends() bool {
	for name := range p.self().Lanes {
		if why, _ := p.holds(name); why != "" {
			return false
		}
	}
	return true
}

// holds returns why a lane may not claim now, or "" if it may. changed is closed when that may have changed.
func (p *presence) holds(lane string) (why string, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case leaseLeft(p.until) <= 0:
		why = "another relay may send this lane's usage elsewhere, since weir.relays can't be read and written"
	case p.me.Lanes[lane].Aside != "" && p.me.Destinations.Forbids(lane, p.me.Lanes[lane]) != "":
		why = p.me.Lanes[lane].Aside + ": " + home.MoveAdvice(lane)
	case p.me.Lanes[lane].Aside != "":
		why = p.me.Lanes[lane].Aside + ": correct the settings of one of them, or stop that one, and this one takes over"
	}
	return why, p.changed
}

// known reports whether the relay knows which relay may send.
func (p *presence) known() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return leaseLeft(p.until) > 0
}

// scopes returns the scope of this relay in a lane, and the scopes of others that differ.
func (p *presence) scopes(lane string) (ours machine.Scope, others []machine.Scope) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.me.Lanes[lane].Scope, p.leaves[lane]
}

// status returns the other relays, and the lanes that no relay has, or nil if that isn't known.
func (p *presence) status() (others []home.Relay, unserved []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at.IsZero() || time.Since(p.at) > 3*home.PresentEvery {
		return nil, nil
	}
	return append([]home.Relay{}, p.others...), append([]string{}, p.unserved...)
}
