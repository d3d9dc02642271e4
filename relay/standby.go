package relay

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/standby"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// This file connects a lane to package standby, which elects one relay at a time to send to an account. The other
// relays stand by.

// newElection returns the lane's part in that election, or nil if the exporter allows several relays to send at once.
func (l *lane) newElection(e exporter.Exporter) *standby.Election {
	if exclusive, ok := e.(exporter.Exclusive); !ok || !exclusive.Exclusive() {
		return nil
	}
	c := standby.Config{Name: l.name, Lane: standbyLane{l}, DB: l.config.Pool, Peers: l.peers, Log: l.log}
	if l.config.Replication != nil {
		c.Slot = cmp.Or(l.config.Replication.Slot, replication.Defaults().Slot)
	}
	return standby.New(c)
}

// standbyLane adapts a lane to standby.Lane.
type standbyLane struct{ *lane }

func (l standbyLane) Busy() bool {
	now := time.Now()
	held, _ := l.flow.Held()
	claimedLately := now.Sub(l.progress.claimed.get()) < time.Second
	return held > 0 || claimedLately || l.due.DueBefore(now.Add(time.Second)) || l.due.State().Sweeping
}

func (l standbyLane) Failing() (failing bool, succeeded time.Time) {
	_, calls := l.flow.Held()
	paused, _ := l.flow.Paused(time.Now())
	// A rate limit doesn't count as failing, since it would be the same for any relay.
	locked := paused != "" && paused != schedule.RateLimited
	return calls > 0 || locked || l.flow.MayBeDown(), l.flow.Succeeded()
}

func (l standbyLane) MayClaim() bool {
	return !l.home.Latest().Away && !l.trouble.fails("", StepLook) && l.peers.Self().Lanes[l.name].Aside == ""
}

func (l standbyLane) HasDue(ctx context.Context) (found bool, err error) {
	claimant, err := l.due.SearchOldest(ctx)
	if err != nil {
		return false, err
	}
	err = l.store.DueAfter(ctx, claimant, 0, 1, func(*machine.Item) { found = true })
	return found, err
}

func (l standbyLane) Check(ctx context.Context) error {
	if err := l.sender.probeProvider(ctx); !errors.Is(err, errNoCheck) {
		return err
	}
	return nil
}

func (l standbyLane) OverflowUnreached() time.Duration { return l.sender.overflow.unreachedFor() }

func (l standbyLane) CheckOverflow(ctx context.Context) bool {
	return l.sender.overflow != nil && l.sender.overflow.check(ctx)
}

func (l standbyLane) Streaming() bool { return l.dueLanes.Streaming() }

// StandbyChanged wakes the claimer when this relay begins or ceases to be the sender. It also ends any backoff, since
// failures from an earlier time as the sender are outdated.
func (l standbyLane) StandbyChanged() {
	l.due.Sweep(due.RelaysChanged)
	l.flow.RetryNow()
}

// standBy waits while another relay sends the lane, or until ctx ends. It discards wakes meanwhile, since a sweep
// afterwards finds the items that are left.
func (c *claimer) standBy(ctx context.Context) {
	if offer := c.election.Offer(); offer != nil && offer.Unable && c.calls != nil {
		c.cancelCalls() // otherwise the calls would keep their items until they time out
	}
	for c.election.StandsBy() && ctx.Err() == nil {
		c.standAside()
		// The role may have passed to another relay during a failover, which can leave this relay with lost claims.
		if store := c.home.Current(); store != nil {
			if err := c.freeLostClaims(ctx, store); err != nil {
				c.log.Debug("the items of a lost claim still wait", "error", err)
			}
		}
		if c.due.Discard() {
			c.election.SawItems()
		}
		wait(ctx, standbyPause)
		if c.election.StandsBy() {
			c.due.Await(ctx, time.Time{}, nil)
		}
	}
	clear(c.sieving.skippedSince)
	c.due.Sweep(due.RelaysChanged)
}

// standbyPause lets wakes accumulate in a standby that reads the WAL, so that it discards them in batches.
const standbyPause = 20 * time.Millisecond

// StandsBy reports whether the relay leaves a lane to another one for now. It is safe for concurrent use.
func (r *Relay) StandsBy(lane string) bool {
	l := r.laneNamed(lane)
	return l != nil && l.election.StandsBy()
}
