package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// A relay can hold leases of which it knows nothing. The connection may break between a claim's commit and its reply, and
// a failover may keep a claim but not its outcome. The relay lives, so no other one takes these items over. It ends
// their leases itself, before its next claim.

// lostClaims is what a claimer needs to tell such leases from those whose items it has.
type lostClaims struct {
	possible    bool      // a claim has failed that may have committed
	history     string    // of the database, at the latest claim
	latestKnown time.Time // the latest claim whose items have arrived, by the database's clock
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

// enter records the history in which the next claim runs. The outcomes of claims in another one are dropped, so all
// their leases are lost.
func (l *lostClaims) enter(history string) {
	if l.history != "" && l.history != history {
		*l = lostClaims{possible: true}
	}
	l.history = history
}

// freeLostClaims ends the leases that this relay may have without knowing their items. It returns an error only if the
// database doesn't respond.
func (c *claimer) freeLostClaims(ctx context.Context, store *machine.Store) error {
	c.lost.enter(store.Home().History)
	// The leases of refused outcomes are renewed, and so look like those of a later claim.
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
