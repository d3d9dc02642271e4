package presence

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/timeout"
)

// A relay's view of the others may be half a minute old. That is good enough for a claim, which can be undone. This file
// has what two outcomes need beyond that: a quarantine, and the first acceptance of a live item.

// UnalteredSince reports whether the scopes of the other relays are still those of the time at, by a later reading.
func (p *Presence) UnalteredSince(ctx context.Context, at time.Time) bool {
	p.reading.Lock()
	defer p.reading.Unlock()
	p.mu.Lock()
	old := !p.read.After(at)
	p.mu.Unlock()
	if old {
		if _, err := p.Glance(ctx); err != nil {
			return false
		}
	}
	return !p.alteredAfter(at)
}

// RecordDestination records in weir.home where the lane has sent a live item, unless that is known. If that fails, the
// first acceptance after the next report tries again.
func (p *Presence) RecordDestination(ctx context.Context, lane string) {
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
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	err := pgx.BeginTxFunc(ctx, p.db, pgx.TxOptions{}, func(tx pgx.Tx) error { return home.RecordDestination(ctx, tx, lane, ours) })
	if err != nil {
		p.log.Warn("the lane's destination isn't recorded; a relay with other settings could take it over", "lane", lane, "error", err, "retrying", true)
	}
}
