package relay

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/machine"
)

// A relay's view of the others may be half a minute old. That is good enough for a claim, which can be undone. This file
// has the two outcomes that need more: a quarantine, and the first acceptance of a live item.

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
