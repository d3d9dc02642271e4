package relay

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// limitedAccount is a provider with a limit for the account, as one relay reaches it.
type limitedAccount struct {
	scoped
	dropped  atomic.Bool // packets on the way to it
	down     atomic.Bool
	accepted atomic.Int64
	checks   atomic.Int64
}

func newLimitedAccount(mode string) *limitedAccount {
	a := &limitedAccount{provider: newProvider(), mode: mode}
	a.limits.Timeout = 30 * time.Second
	a.limits.Batch = 1
	return a
}

func (*limitedAccount) Exclusive() bool { return true }

func (a *limitedAccount) reach(ctx context.Context) error {
	if a.dropped.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if a.down.Load() {
		return errors.New("down")
	}
	return nil
}

func (a *limitedAccount) Probe(ctx context.Context) error {
	a.checks.Add(1)
	return a.reach(ctx)
}

func (a *limitedAccount) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	if a.reach(ctx) != nil {
		return []exporter.Outcome{{Kind: exporter.Retry, Health: exporter.Unreachable, Cost: machine.Unsent, Code: "unreachable"}}
	}
	a.accepted.Add(1)
	return a.scoped.Deliver(ctx, items)
}

// rivals runs two relays for one account. The first reads the WAL, and sends.
func rivals(t *testing.T) (db *pgtest.DB, first, second *rig, a, b *limitedAccount) {
	t.Helper()
	db = pgtest.Migrated(t)
	a, b = newLimitedAccount("test"), newLimitedAccount("test")
	first = start(t, db.URL(), a, func(c *Config) { c.Owner = "first" })
	first.streams(t)
	second = start(t, db.URL(), b, func(c *Config) { c.Owner = "second" })
	standsBy(t, second, true)
	return db, first, second, a, b
}

func standsBy(t *testing.T, r *rig, want bool) {
	t.Helper()
	pgtest.Eventually(t, 2*patience, func() error {
		if s := r.Status(); s.Relays == nil || s.Lanes[0].StandsBy != want {
			return fmt.Errorf("relay %s stands by: %t", s.Owner, !want)
		}
		return nil
	})
}

// learnsToStandBy waits for an idle sender, which would only notice its successor at its next report.
func learnsToStandBy(t *testing.T, r *rig) {
	t.Helper()
	pgtest.Eventually(t, patience, func() error {
		if r.peers.Hurry(); !r.StandsBy("stripe") {
			return errors.New("it still sends")
		}
		return nil
	})
}

func TestOneRelaySendsToAnAccount(t *testing.T) {
	t.Parallel()
	db, first, second, a, b := rivals(t)
	enqueue(t, db.Pool(), "a", 300)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 300})
	if a.accepted.Load() != 300 || b.accepted.Load() != 0 || b.checks.Load() != 0 {
		t.Errorf("the sender has made %d calls, and the standby %d and %d checks", a.accepted.Load(), b.accepted.Load(), b.checks.Load())
	}
	if err := errors.Join(second.Ready(), second.Health()); err != nil {
		t.Errorf("the standby: %v", err)
	}

	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	enqueue(t, db.Pool(), "b", 20)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 320})
}

func TestStandbyTakesOverWhileTheSenderFinishesItsCalls(t *testing.T) {
	t.Parallel()
	db, first, _, a, b := rivals(t)
	began, release := make(chan struct{}), make(chan struct{})
	a.mu.Lock()
	a.during = func(context.Context, []machine.Item) {
		close(began)
		<-release
	}
	a.mu.Unlock()
	enqueue(t, db.Pool(), "slow", 1)
	<-began
	stopped := make(chan error, 1)
	go func() { stopped <- first.stop() }()
	pgtest.Eventually(t, patience, func() error {
		if first.Ready() == nil {
			return errors.New("it still runs")
		}
		return nil
	})
	enqueue(t, db.Pool(), "next", 5)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 5, machine.Leased: 1})
	close(release)
	if err := <-stopped; err != nil || b.accepted.Load() != 5 {
		t.Errorf("the standby has sent %d items: %v", b.accepted.Load(), err)
	}
}

func TestRelaysOfAnotherModeAndDrainsDontStandBy(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	live := start(t, db.URL(), newLimitedAccount("live"), nil)
	live.streams(t)
	test := start(t, db.URL(), newLimitedAccount("test"), func(c *Config) {
		c.Replication = nil
		c.PollInterval = time.Hour
	})
	standsBy(t, test, false)
	pgtest.Eventually(t, patience, func() error {
		if live.peers.Hurry(); len(live.Status().Relays) == 0 || test.Status().Lanes[0].Sweeping {
			return errors.New("the relays are still starting")
		}
		return nil
	})

	enqueue(t, db.Pool(), "a", 3)
	drained, err := build(t, db.URL(), newLimitedAccount("test"), func(c *Config) { c.Replication = nil }).Drain(t.Context())
	if err != nil || drained.Accepted != 3 {
		t.Errorf("a drain beside the sender: %+v, %v", drained, err)
	}
}

func TestTheRelayThatReadsTheWALSends(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	polls := start(t, db.URL(), newLimitedAccount("test"), func(c *Config) { c.Replication = nil })
	standsBy(t, polls, false)
	streams := start(t, db.URL(), newLimitedAccount("test"), nil)
	streams.streams(t)
	standsBy(t, streams, false)
	learnsToStandBy(t, polls)
}

func TestSenderWhosePacketsAreDroppedHandsOver(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db, first, second, a, b := rivals(t)
	a.dropped.Store(true)
	began := time.Now()
	enqueue(t, db.Pool(), "a", 20)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 20})
	if took := time.Since(began); took >= a.limits.Timeout || b.accepted.Load() != 20 {
		t.Errorf("the other relay has sent %d items after %v: the calls have waited for their timeout", b.accepted.Load(), took)
	}
	standsBy(t, first, true)

	a.dropped.Store(false)
	standsBy(t, first, false)
	learnsToStandBy(t, second)
}

func TestSenderStaysInAnOutageForAll(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db, first, _, a, b := rivals(t)
	a.down.Store(true)
	b.down.Store(true)
	enqueue(t, db.Pool(), "a", 20)
	pgtest.Eventually(t, patience, func() error {
		if b.checks.Load() < 2 {
			return errors.New("the standby hasn't tried twice")
		}
		return nil
	})
	a.down.Store(false)
	b.down.Store(false)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 20})
	pgtest.Eventually(t, patience, func() error {
		if offer := first.lanes[0].election.Offer(); offer.Unable || offer.Term != 0 {
			return fmt.Errorf("the first relay offers %+v", offer)
		}
		return nil
	})
	if b.accepted.Load() != 0 || first.StandsBy("stripe") {
		t.Errorf("the standby has taken over, and sent %d items", b.accepted.Load())
	}
}

// A frozen relay keeps its row and its sessions, and does nothing.
func TestStandbyTakesOverFromASilentSender(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	frozen := build(t, db.URL(), newLimitedAccount("test"), nil)
	frozen.lanes[0].election.Join()
	if err := frozen.peers.Report(t.Context()); err != nil {
		t.Fatal(err)
	}
	second := start(t, db.URL(), newLimitedAccount("test"), func(c *Config) { c.Replication = nil })
	standsBy(t, second, true)
	enqueue(t, db.Pool(), "a", 5)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 5})
}

func TestSenderWithABacklogKeepsItsTurn(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	a, b := newLimitedAccount("test"), newLimitedAccount("test")
	a.limits.Rate = 10
	start(t, db.URL(), a, nil).streams(t)
	standsBy(t, start(t, db.URL(), b, nil), true)
	enqueue(t, db.Pool(), "a", 100)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 100})
	if b.accepted.Load() != 0 {
		t.Errorf("the standby has sent %d items", b.accepted.Load())
	}
}
