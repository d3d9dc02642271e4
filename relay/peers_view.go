package relay

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/machine"
)

// A relay's view of the others may be half a minute old. That is good enough for a claim, which can be undone. This file
// has the two outcomes that need more: a quarantine, and the first acceptance of a live item.

// view is what a relay has last read about the others. The mutex of presence guards it.
type view struct {
	others   []home.Relay
	read     time.Time                  // when that reading began
	leaves   map[string][]machine.Scope // by lane: the scopes of others that differ from this relay's
	altered  time.Time                  // when leaves last changed
	recorded map[string]bool            // by lane: weir.home has its destination, or it is being written

	reading   sync.Mutex // held while the view is read again
	recording sync.Mutex // held while a destination is written
}

// see stores a reading that began at began.
func (p *presence) see(me home.Relay, others []home.Relay, began time.Time) {
	leaves, recorded := map[string][]machine.Scope{}, map[string]bool{}
	for name, ours := range me.Lanes {
		leaves[name], recorded[name] = me.Destinations.Beyond(name, ours), me.Destinations.Knows(name, ours)
		for _, r := range others {
			if theirs, both := r.Lanes[name]; both && theirs.Aside == "" && !ours.Equal(theirs.Scope) {
				leaves[name] = append(leaves[name], theirs.Scope)
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if began.Before(p.read) {
		return
	}
	if !maps.EqualFunc(leaves, p.leaves, func(a, b []machine.Scope) bool { return slices.EqualFunc(a, b, machine.Scope.Equal) }) {
		p.altered = time.Now()
	}
	p.others, p.read, p.leaves, p.recorded = others, began, leaves, recorded
}

// scopes returns the scope of this relay in a lane, and the scopes of others that differ.
func (p *presence) scopes(lane string) (ours machine.Scope, others []machine.Scope) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.me.Lanes[lane].Scope, p.leaves[lane]
}

// peerDelay is the pause before an item that was left to another relay is due again. That relay may only poll.
const peerDelay = time.Second

// heedPeers completes the outcomes of a call, before they are settled.
func (l *lane) heedPeers(ctx context.Context, items []machine.Item, outcomes []exporter.Outcome, on lease) {
	if l.peers == nil {
		return
	}
	ctx, asked, why := context.WithoutCancel(ctx), false, ""
	for i := range outcomes {
		switch {
		case outcomes[i].Kind == exporter.Accepted && items[i].Mode == "live":
			l.peers.recordDestination(ctx, l.name)
		case outcomes[i].Kind == exporter.Quarantined:
			if !asked {
				asked, why = true, l.peers.maySend(ctx, l.name, on.until.Add(-l.store.Policy().Lease))
			}
			if why != "" {
				outcomes[i] = handedBack(peerDelay, why+"; here: "+outcomes[i].Code)
			}
		}
	}
}

// maySend returns why another relay may be able to send an item that this one claimed at claimed and can't send, or "" if
// none is. It judges by a reading from after the claim.
//
// Scopes don't describe every rule. If the rules of relays differ, the one that started last decides what can't be sent.
func (p *presence) maySend(ctx context.Context, lane string, claimed time.Time) (why string) {
	p.reading.Lock()
	p.mu.Lock()
	current := p.read.After(claimed)
	p.mu.Unlock()
	var err error
	if !current {
		_, err = p.glance(ctx)
	}
	p.reading.Unlock()

	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil || p.altered.After(claimed) {
		return "another relay may be able to send it"
	}
	ours := p.me.Lanes[lane]
	for _, r := range p.others {
		theirs, both := r.Lanes[lane]
		if both && theirs.Aside == "" && ours.Overlaps(theirs.Scope) && r.StartedAt.After(p.me.StartedAt) && (theirs.Rules != ours.Rules || r.Version != p.me.Version) {
			return "relay " + r.Owner + " has other rules, and may be able to send it"
		}
	}
	return ""
}

// recordDestination records in weir.home where the lane has sent a live item, unless that is known. If that fails, the
// first acceptance after the next report tries again.
func (p *presence) recordDestination(ctx context.Context, lane string) {
	p.recording.Lock()
	defer p.recording.Unlock()
	p.mu.Lock()
	ours, known := p.me.Lanes[lane], p.recorded == nil || p.recorded[lane]
	if !known {
		p.recorded[lane] = true
	}
	p.mu.Unlock()
	if known {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	err := pgx.BeginTxFunc(ctx, p.db, pgx.TxOptions{}, func(tx pgx.Tx) error { return home.RecordDestination(ctx, tx, lane, ours) })
	if err != nil {
		p.log.Warn("the lane's destination isn't recorded; a relay with other settings could take it over", "lane", lane, "error", err, "retrying", true)
	}
}
