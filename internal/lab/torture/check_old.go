package torture

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/machine"
)

// This file is the part of make torture's check that is about old items (see machine.Age).

// misjudged returns what is wrong with a finding about a pending item (T13, T14), or "".
func (w *world) misjudged(r row, before, v *version) string {
	exposed := r.exposed
	if !before.cleared.IsZero() {
		exposed = before.cleared
	}
	switch cleared := v.state == machine.Pending; {
	case v.commit.Sub(exposed) < w.plan.Horizon:
		return "the provider's sums decided about an item that wasn't old"
	case v.attempts != before.attempts:
		return "attempts changed without a claim"
	case cleared && (!v.cleared.After(exposed) || v.cleared.After(v.commit)):
		return "it stayed pending without a new clearance"
	case cleared && (v.token != before.token || !v.first.Equal(before.first)):
		return "a clearance changed the token or the first attempt"
	case !cleared && (v.token != max(before.token, 1) || v.first.IsZero() || !distrusted(v.lastError)):
		return "it became uncertain, and doesn't count as attempted by another copy"
	}
	return ""
}

// sentOld reports whether an item was old at the claim under which it was accepted.
func (w *world) sentOld(r row, claim *version) bool {
	exposed := slices.MaxFunc([]time.Time{r.inserted, claim.cleared}, time.Time.Compare)
	return claim.expires.Add(-lease).Sub(exposed) >= w.plan.Horizon
}

// distrusted reports whether a last_error says that the provider's sums haven't cleared an old item.
func distrusted(lastError string) bool {
	return strings.HasPrefix(lastError, machine.CodeUnverified) || strings.HasPrefix(lastError, machine.CodeAlreadyCounted)
}

// clearable returns why the provider's sums had to clear an old item, or "" if they may have failed to: the sum of its
// hour contains something, or couldn't be read.
func (w *world) clearable(it Item) string {
	if slices.ContainsFunc(w.plan.poison(), func(r fault.Rule) bool { return r.Match.Customer == it.Customer }) {
		return ""
	}
	for _, other := range w.truth.committed {
		if other.Customer == it.Customer && other.Meter == it.Meter && w.billed(other) {
			return ""
		}
	}
	return fmt.Sprintf("the provider has nothing for %s on %s", it.Customer, it.Meter)
}
