package relay

import (
	"context"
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

// heedPeers completes the outcomes of a call, before they are settled. An item is quarantined only if every relay that
// might send it has refused it, by a reading of the relays from after its claim.
func (l *lane) heedPeers(ctx context.Context, items []machine.Item, outcomes []exporter.Outcome, on lease) {
	if l.peers == nil {
		return
	}
	ctx = context.WithoutCancel(ctx)
	current := sync.OnceValue(func() bool { return l.peers.unalteredSince(ctx, on.until.Add(-l.store.Policy().Lease)) })
	for i := range outcomes {
		switch o := &outcomes[i]; {
		case o.Kind == exporter.Accepted && items[i].Mode == "live":
			l.peers.recordDestination(ctx, l.name)
		case o.Kind != exporter.Quarantined:
		case !current():
			*o = handedBack(peerDelay, "another relay may be able to send it")
		default:
			ours, others := l.peers.scopes(l.name)
			rival := slices.ContainsFunc(others, func(s machine.Scope) bool { return s.Rules != ours.Rules && s.Overlaps(ours) })
			if cause, first := items[i].RefusedBy(ours, o.Code); rival && first {
				*o = handedBack(0, cause.Detail)
				o.Code = cause.Code
			}
		}
	}
}

// peerDelay is the pause before an item is claimed again that was claimed by an old view of the relays.
const peerDelay = 200 * time.Millisecond

// unalteredSince reports whether the scopes of the other relays are still those of the time at, by a later reading.
func (p *presence) unalteredSince(ctx context.Context, at time.Time) bool {
	p.reading.Lock()
	defer p.reading.Unlock()
	p.mu.Lock()
	old := !p.read.After(at)
	p.mu.Unlock()
	if old {
		if _, err := p.glance(ctx); err != nil {
			return false
		}
	}
	return !p.alteredAfter(at)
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
