package relay

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

const (
	// canaryEvery is how long an outage lasts before its first canary, and how often one is sent again.
	canaryEvery = 15 * time.Second
	// canaryBackoff is the factor by which the time between new canaries grows. That makes eight in an outage's first day.
	canaryBackoff = 4
	// longestCanaryGap ends that growth.
	longestCanaryGap = 24 * time.Hour
)

// canaries chooses the items that a paused lane sends without a check, since a provider may refuse only the check.
//
// An item that may have arrived becomes uncertain if the outage outlasts its horizon, while sending it again costs nothing
// more. So the lane repeats the same few items. But those may fail by their own fault, so it adds one with another key
// now and then, ever more rarely.
//
// It is safe for concurrent use.
type canaries struct {
	mu       sync.Mutex
	began    time.Time     // the first probe since the lane's last success
	open     []int64       // the canaries that may have arrived; the first is repeated next
	domains  []string      // of all that may have arrived, also if they aren't open any more
	repeatAt time.Time     // from then on, an item may go that was sent before
	untried  time.Time     // when the latest item went that wasn't
	gap      time.Duration // from then to the next, while any canary is open
}

// follow starts afresh if the lane has had a success since the outage began.
func (c *canaries) follow(succeeded, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.began.After(succeeded) {
		return
	}
	c.began = now
	c.open = nil
	c.domains = nil
	c.repeatAt = now.Add(canaryEvery)
	c.untried = now
	c.gap = 0
}

// admit makes the item of a probe a canary if it is time for one, and reports whether it did.
func (c *canaries) admit(it *machine.Item, domain string, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case it.Untried && c.takesUntried(domain, now):
		c.untried = now
	case !it.Untried && !now.Before(c.repeatAt):
		c.repeatAt = now.Add(canaryEvery)
	default:
		return false
	}
	return true
}

// takesUntried needs mu.
func (c *canaries) takesUntried(domain string, now time.Time) bool {
	if len(c.open) == 0 {
		return now.Sub(c.untried) >= canaryEvery
	}
	return now.Sub(c.untried) >= c.gap && !slices.Contains(c.domains, domain)
}

// ended takes the outcome of a canary.
func (c *canaries) ended(it *machine.Item, domain string, o exporter.Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !it.Untried:
	case o.Kind == exporter.Retry && o.Cost != machine.Unsent:
		c.open = append(c.open, it.ID)
		c.domains = append(c.domains, domain)
		c.gap = min(max(c.gap*canaryBackoff, canaryEvery), longestCanaryGap)
	case o.Health == exporter.NotCalled: // it has shown nothing, so the next item may go
		c.untried = time.Time{}
	}
}

// anyOpen reports whether a canary may have arrived, and is still open as far as the lane knows.
func (c *canaries) anyOpen() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.open) > 0
}

// toRepeat returns the canary that is next, if it is time to repeat one. That one is last in line from then on.
func (c *canaries) toRepeat(now time.Time) (id int64, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.open) == 0 || now.Before(c.repeatAt) {
		return 0, false
	}
	id = c.open[0]
	c.open = append(c.open[1:], id)
	return id, true
}

// forget takes a canary that isn't open any more.
func (c *canaries) forget(id int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = slices.DeleteFunc(c.open, func(other int64) bool { return other == id })
}

// claimCanary claims the canary that is to be repeated now, if there is one and it is due.
func (c *claimer) claimCanary(ctx context.Context, store *machine.Store) (claimed, error) {
	id, found := c.sender.canaries.toRepeat(time.Now())
	if !found {
		return claimed{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	status, err := store.Lookup(ctx, c.claimantWithRuns(), []int64{id})
	switch {
	case err != nil:
		return claimed{}, err
	case len(status) == 0 || !status[0].State.Open():
		c.sender.canaries.forget(id)
	case status[0].DueIn <= 0:
		return c.claimWoken(ctx, store, []due.Wake{{ID: id}}, nil)
	}
	return claimed{}, nil
}
