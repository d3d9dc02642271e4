package presence

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/timeout"
)

// This file keeps the relay's row in weir.relays.

// glanceEvery is the time between two checks of a relay that may not send, or that couldn't report that it is alive.
const glanceEvery = time.Second

// joiningTakes is how long a new relay waits for the lock of weir.relays without a word. Relays that start together on a
// busy machine hold it in turns.
const joiningTakes = 10 * time.Second

// Run reports to weir.relays that the relay is alive, from next until ctx ends. Then it removes the relay.
func (p *Presence) Run(ctx context.Context, next time.Time) {
	swept := time.Now()
	step := func(ctx context.Context) time.Duration {
		if !p.known() { // no lane claims until it is
			ctx = connect.Patient(ctx, false)
		}
		if now := time.Now(); p.hurried.Swap(false) || !now.Before(p.nextReading(next)) || p.free(ctx) {
			next = now.Add(home.PresentEvery)
			if err := p.Report(ctx); err == nil {
				p.host.Reported(nil)
			} else if locks.IsLocked(err) && !p.joined && time.Since(p.Self().StartedAt) < joiningTakes {
				next = now
				return glanceEvery
			} else if ctx.Err() == nil {
				next = now
				p.failed(ctx)
				p.host.Reported(err)
			}
		}
		if now := time.Now(); p.alteredAfter(swept) {
			p.host.ScopesChanged()
			swept = now
		}
		if !p.Sends() {
			return glanceEvery
		}
		return time.Until(p.nextReading(next))
	}
	job.Run(ctx, p.log, job.Paced(job.Job{Wake: p.news, Least: glanceEvery}, step))
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_ = home.Leave(ctx, p.db, p.Self(), p.host.ClaimedIn()) // if it fails, the others notice after home.PresentFor
}

// Hurry makes the next report come soon.
func (p *Presence) Hurry() {
	p.hurried.Store(true)
	select {
	case p.news <- struct{}{}:
	default:
	}
}

// Renew only records that the relay is alive, in one statement.
func (p *Presence) Renew(ctx context.Context) error {
	renewed, err := home.Renew(ctx, p.db, p.Self())
	if err == nil && !renewed {
		p.Hurry()
	}
	return err
}

// Report records in weir.relays what this relay sends, and reads what the others do.
func (p *Presence) Report(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	began := time.Now()
	me := p.Self()
	me.Lanes = maps.Clone(me.Lanes)
	p.host.Describe(ctx, me.Lanes)
	me, others, err := p.record(ctx, me)
	if err != nil {
		return err
	}
	p.host.Saw(me, others)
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
		if !slices.ContainsFunc(known, func(k home.Relay) bool { return sameRelay(k, r) }) {
			p.compare(r)
		}
	}
	for _, lane := range unserved {
		if !slices.Contains(waiting, lane) {
			p.log.Error("items wait for a lane that no relay has", "lane", lane,
				"hint", "add the lane to the configuration, or correct the value that your application writes to the column exporter",
				"problem", delivery.Unserved.Code)
		}
	}
	return nil
}

// record writes the relay's row, and returns what home.Present does. It locks weir.relays only if the row has to change.
func (p *Presence) record(ctx context.Context, me home.Relay) (known home.Relay, others []home.Relay, err error) {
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
		if known, others, err = home.Present(ctx, tx, me); err != nil {
			return err
		}
		return control.RecordBilling(ctx, tx, me)
	})
	return known, others, err
}

// compare logs how another relay's lanes differ from this one's.
func (p *Presence) compare(r home.Relay) {
	for name, theirs := range r.Lanes {
		ours, both := p.Self().Lanes[name]
		if both && (ours.Order != theirs.Order || !ours.Equal(theirs.Scope) || ours.Differs(theirs) != "") {
			p.log.Warn("another relay has the same lane with other settings", "lane", name, "relay", r.Owner, "version", r.Version, "ours", ours, "theirs", theirs,
				"hint", "each relay sends the items that it can; if they would send the same usage to different places, only one sends")
		}
	}
}

// failed handles a failed report. Somebody may have locked the relay's row. As long as the relay can read that no other
// one sends to another place, it continues.
func (p *Presence) failed(ctx context.Context) {
	p.mu.Lock()
	p.at = time.Time{}
	p.mu.Unlock()
	began, me := time.Now(), p.Self()
	seen, err := p.Glance(ctx)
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
func (p *Presence) free(ctx context.Context) bool {
	seen, err := p.Glance(ctx)
	if err != nil {
		return false
	}
	for name, lane := range p.Self().Lanes {
		if lane.Aside != "" && seen.Lanes[name].Aside != lane.Aside {
			return true
		}
	}
	return false
}
