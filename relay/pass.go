package relay

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// PassResult has the numbers of items that Pass or Drain has handled. An item counts once for each claim.
type PassResult struct {
	Claimed     int
	Accepted    int
	Retried     int // due again later
	Uncertain   int
	Rejected    int
	Quarantined int
	Stale       int // claimed again or settled by somebody else meanwhile
}

func (p *PassResult) add(o PassResult) {
	p.Claimed += o.Claimed
	p.Accepted += o.Accepted
	p.Retried += o.Retried
	p.Uncertain += o.Uncertain
	p.Rejected += o.Rejected
	p.Quarantined += o.Quarantined
	p.Stale += o.Stale
}

// Pass claims up to limit items of a lane, sends them once, and returns when all outcomes are written. It needs neither
// Run nor replication, so tests and programs that embed weir can deliver step by step. Don't call it while Run is
// running. Pass doesn't send an item that is so old that a billing provider may have forgotten its identifier (see
// machine.Age). The next call first checks such items against the provider's sums.
//
// Pass sends one round: no more items than the exporter takes at once, which is 16 for an [ExporterFunc]. It doesn't
// detect outages, so each error uses an attempt. A scheduled job calls [Relay.Drain] instead, which continues until
// nothing is due.
func (r *Relay) Pass(ctx context.Context, lane string, limit int) (PassResult, error) {
	l := r.laneNamed(lane)
	if l == nil {
		return PassResult{}, fmt.Errorf("relay: there is no lane %q", lane)
	}
	r.unread.CheckIfDue(ctx)
	return l.pass(ctx, limit)
}

func (l *lane) pass(ctx context.Context, limit int) (PassResult, error) {
	l.passing.Lock()
	defer l.passing.Unlock()
	n := min(limit, l.limits.Concurrency*l.limits.Batch, schedule.MaxClaim)
	if n <= 0 {
		return PassResult{}, fmt.Errorf("relay: pass: the limit is %d: it must be above zero", limit)
	}
	store, err := l.home.Now(ctx)
	if err != nil {
		return PassResult{}, err
	}
	store = l.withHorizon(store)
	me, err := l.peers.Glance(ctx)
	if err != nil {
		return PassResult{}, err
	}
	if why := me.Lanes[l.name].Aside; why != "" {
		return PassResult{}, fmt.Errorf("relay: lane %s: %s", l.name, why)
	}
	if _, err := l.sender.old.ClearNow(ctx); err != nil {
		l.log.Warn("old items couldn't be checked against the provider's sums", "error", err)
	}
	c := claimed{lease: l.claimer.newLease()}
	c.pass = true
	if c.items, err = store.SweepApart(ctx, l.claimant(), n); err != nil {
		return PassResult{}, err
	}
	if !l.home.Claimed(c.items) {
		return PassResult{}, nil
	}
	l.sender.send(ctx, c)
	// The items may have been sent, so their outcomes are written even if ctx has ended.
	ctx = context.WithoutCancel(ctx)
	l.sender.awaitIdle(ctx)
	ctx, cancel := context.WithTimeout(ctx, l.store.Policy().Lease)
	defer cancel()
	noMoreOutcomes := make(chan struct{})
	close(noMoreOutcomes)
	return passResult(len(c.items), l.settler.run(ctx, noMoreOutcomes, true))
}

// passResult builds a PassResult from the number of claimed items and the settler's tally.
func passResult(claimed int, tally settleTally) (PassResult, error) {
	p := PassResult{
		Claimed:     claimed,
		Accepted:    tally.written[machine.Accepted],
		Retried:     tally.written[machine.Pending],
		Uncertain:   tally.written[machine.Uncertain],
		Rejected:    tally.written[machine.Rejected],
		Quarantined: tally.written[machine.Quarantined],
	}
	if tally.givenUp > 0 {
		return p, &UnsettledError{Items: int64(tally.givenUp)}
	}
	p.Stale = p.Claimed - p.Accepted - p.Retried - p.Uncertain - p.Rejected - p.Quarantined
	return p, nil
}
