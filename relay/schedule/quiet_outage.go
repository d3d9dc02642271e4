package schedule

import (
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// A lane with few items never has the failureThreshold failures that open its breaker, and one item that keeps failing
// looks the same as an outage. This file decides by what the provider has done with other items:
//
//	since the item was enqueued, and since it last failed   a failure
//	the provider has taken another item                      uses an attempt
//	it hasn't                                                uses none
//
// If the provider has taken nothing since an item's first failure, the lane pauses once a second item without a key keeps
// failing too, or the provider fails a check that needs no item. Otherwise the item is listed as isolated.

const (
	// checkAfter is the number of failures in a row after which the provider is worth a check.
	checkAfter = 2
	// quietThreshold is how many items, each with isolateAfter failures, open the breaker.
	quietThreshold = 2
)

// blamesItems reports whether the provider has shown that it works, so that the failure of a call says something about its
// items. Call it before the failure is recorded.
func (f *Flow) blamesItems(c Call, outcomes []exporter.Outcome) bool {
	if c.Enqueued.IsZero() || slices.ContainsFunc(outcomes, isHealthy) {
		return true
	}
	if c.Probe { // it may have begun during an outage that has ended since
		return false
	}
	return f.breaker.Succeeded().After(latest(c.Enqueued, f.isolation.failedAt(c.Domain)))
}

// recordItem remembers the failures of an item without a key, and reports whether it has just failed isolateAfter times.
// Such an item is listed as isolated, but only its own backoff holds it back.
func (f *Flow) recordItem(c Call, ofAll, ofItem *exporter.Outcome, now time.Time) bool {
	busy := ofAll.Health == exporter.Healthy && ofItem.Health != exporter.Healthy
	return !busy && f.isolation.record(c.Domain, ofItem, f.breaker.Succeeded(), now)
}

// unexplained returns how many keys and items have failed at least so many times, and first did so after the provider last
// took an item.
func (f *Flow) unexplained(failures int) (n int) {
	domains, succeeded := f.breaker.failingDomains()
	for _, domain := range domains {
		if f.isolation.failuresAfter(domain, succeeded) >= failures {
			n++
		}
	}
	return n
}

// MayBeDown reports whether calls keep failing, but too few to pause the lane, and none has succeeded since they began to.
// A check of the provider may tell whether it is down: see Pause.
func (f *Flow) MayBeDown() bool { return !f.breaker.isOpen() && f.unexplained(checkAfter) > 0 }

// Pause pauses the lane since its provider has failed a check, unless a call has succeeded meanwhile. It reports whether
// it did.
func (f *Flow) Pause(now time.Time) bool {
	if !f.MayBeDown() {
		return false
	}
	f.breaker.openNow(now)
	return true
}

// failingDomains returns some keys and items that have failed since the last success, and the time of that.
func (b *breaker) failingDomains() ([]string, time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.failing)), b.lastSuccess
}

// openNow opens the breaker because the provider is down.
func (b *breaker) openNow(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.trip(Unreachable, now)
}

// failedAt returns when key last failed, or zero if it has worked since.
func (s *isolation) failedAt(key string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.keys[key]; k != nil {
		return k.failed
	}
	return time.Time{}
}

// failuresAfter returns how often key has failed in a row, or 0 if that began before a time.
func (s *isolation) failuresAfter(key string, at time.Time) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.keys[key]; k != nil && k.since.After(at) {
		return k.failures
	}
	return 0
}
