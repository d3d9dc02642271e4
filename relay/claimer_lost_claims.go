package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// A relay can hold leases that it doesn't know about. The connection may break between a claim's commit and its reply,
// and a failover may preserve a claim but lose its outcome. Since the relay is alive, no other relay takes these items
// over. So it ends their leases itself, before its next claim.

// lostClaims is what a claimer needs to tell these lost leases from the leases of the items that it is sending.
type lostClaims struct {
	possible    bool      // a claim has returned an error, but may have committed
	history     string    // the database's history (timeline) at the latest claim
	latestKnown time.Time // time of the latest claim that returned items, by the database's clock
}

// note records the result of a claim's statement.
func (l *lostClaims) note(items []machine.Item, err error) {
	for i := range items {
		if items[i].ClaimedAt.After(l.latestKnown) {
			l.latestKnown = items[i].ClaimedAt
		}
	}
	if err != nil && !pgerr.Refused(err) && !pgerr.Connecting(err) {
		l.possible = true
	}
}

// enter records the history (timeline) of the database in which the next claim runs. If that has changed, the outcomes
// of all earlier claims are discarded, so all their leases count as lost.
func (l *lostClaims) enter(history string) {
	if l.history != "" && l.history != history {
		*l = lostClaims{possible: true}
	}
	l.history = history
}

// freeLostClaims ends the leases that this relay may hold without knowing their items. It returns an error only if the
// database doesn't respond.
func (c *claimer) freeLostClaims(ctx context.Context, store *machine.Store) error {
	c.lost.enter(store.Home().History)
	// Don't end leases while the database refuses outcomes. The settler renews the leases of those items, so they would
	// look like the leases of a later, lost claim.
	if unwritten, _ := c.refused.unwritten.Size(); !c.lost.possible || unwritten > 0 {
		c.lost.possible = false
		return nil
	}
	ctx, cancel := context.WithTimeout(connect.Patient(ctx, false), timeout.Statement)
	defer cancel()
	leases := machine.Leases{Exporter: c.name, Owner: c.claimant().Owner}
	if !c.lost.latestKnown.IsZero() {
		leases.EndingAfter = c.lost.latestKnown.Add(c.store.Policy().Lease)
	}
	ids, err := store.EndLeases(ctx, leases, c.takeoverDelay())
	if err != nil && !pgerr.Refused(err) {
		return err
	}
	if err != nil {
		c.log.Debug("the items of a lost claim wait for the end of their leases", "error", err)
	}
	c.lost.possible = false
	c.due.Expect(ids, c.takeoverDelay())
	return nil
}
