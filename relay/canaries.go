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
	// canaryEvery is how long an outage lasts before its first canary is sent, and how often a canary is sent again.
	canaryEvery = 15 * time.Second
	// canaryBackoff is the factor by which the time between new canaries grows. That gives eight canaries in the first
	// day of an outage.
	canaryBackoff = 4
	// longestCanaryGap is the longest time between two new canaries.
	longestCanaryGap = 24 * time.Hour
)

// canaries chooses the canaries of an outage. A paused lane normally sends an item only after the provider has passed a
// check. But a provider may refuse the check and still accept items, so a few items are sent without one: the canaries.
//
// Each new canary is a risk: an item that may have arrived becomes uncertain if the outage outlasts its horizon.
// Sending the same item again adds no risk, so the lane repeats the same few items. But those may fail because of their
// own content, so the lane adds an item with another key now and then, at growing intervals.
//
// It is safe for concurrent use.
type canaries struct {
	mu       sync.Mutex
	began    time.Time     // time of the first probe since the lane's last success
	open     []int64       // ids of open canaries that may have arrived; the first is repeated next
	domains  []string      // failure domains of all canaries that may have arrived, open or not
	repeatAt time.Time     // earliest time at which an item that was sent before may be a canary
	untried  time.Time     // when an item that was never sent before last became a canary
	gap      time.Duration // least time from then to the next new canary, while any canary is open
}

// follow resets the canaries if this is a new outage: the lane has had a success since the recorded one began.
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

// takesUntried reports whether an item that was never sent may become a canary now. mu must be held.
func (c *canaries) takesUntried(domain string, now time.Time) bool {
	if len(c.open) == 0 {
		return now.Sub(c.untried) >= canaryEvery
	}
	return now.Sub(c.untried) >= c.gap && !slices.Contains(c.domains, domain)
}

// ended records the outcome of a canary.
func (c *canaries) ended(it *machine.Item, domain string, o exporter.Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !it.Untried:
	case o.Kind == exporter.Retry && o.Cost != machine.Unsent:
		c.open = append(c.open, it.ID)
		c.domains = append(c.domains, domain)
		c.gap = min(max(c.gap*canaryBackoff, canaryEvery), longestCanaryGap)
	case o.Health == exporter.NotCalled: // the provider wasn't tested, so the next item may be a canary
		c.untried = time.Time{}
	}
}

// anyOpen reports whether a canary may have arrived, and is still open as far as the lane knows.
func (c *canaries) anyOpen() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.open) > 0
}

// toRepeat returns the next canary to send again, if it is time to, and moves it to the end of the queue.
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

// forget removes a canary that isn't open any more.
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
