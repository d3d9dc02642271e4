package admin

import (
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Retitle sets the Title and the Subtitle, also for a page that has read more than the overview, with these results.
func (o *Overview) Retitle(more ...error) {
	o.Title = o.flows() + " " + o.Needed(more...)
	var sentences []string
	harm := o.harm()
	if harm != "" {
		sentences = append(sentences, harm)
	}
	if words := o.NotBilled(); words != "" {
		sentences = append(sentences, "Not "+o.Outstanding()+" until somebody acts: "+words+".")
	}
	switch {
	case harm != "":
	case !o.OnlyMessages():
		sentences = append(sentences, o.verified())
	case len(sentences) == 0:
		sentences = append(sentences, o.delivered())
	}
	o.Subtitle = strings.Join(sentences, " ")
}

// harm returns the worst that is known to have happened to items or bills, or "".
func (o *Overview) harm() string {
	lost := deref(o.Lost)
	twice := deref(o.Twice)
	switch {
	case lost > 0 && twice > 0:
		return units.Agreeing(lost, "row is", "rows are") + " lost, and " + units.Plural(twice, "item") + " may be billed twice."
	case lost > 0:
		return units.Agreeing(lost, "row is", "rows are") + " lost."
	case twice > 0:
		return units.Plural(twice, "item") + " may be billed twice."
	case slices.ContainsFunc(o.Needs, func(p problem.Case) bool { return p.Is(payers.Doubling) && p.Severity == problem.Ticket }):
		return "Two subscriptions bill the same usage."
	case o.Invoices.Differ() != "":
		return o.Invoices.Differ()
	case o.Safety != nil && (o.Safety.Differ > 0 || o.Safety.Dropped > 0):
		return o.Flow.Provider() + "'s count differs from what weir sent."
	case o.Safety != nil && o.Safety.Unplaced < 0 || usageDrift(o.Flow):
		return "Raw usage differs from weir's sums of it."
	case o.Safety != nil && o.Safety.Orphaned > 0:
		return "Items were deleted from the outbox, and may be lost."
	case len(o.Usage.Uncounted()) > 0:
		return "Some usage isn't counted or billed."
	case o.Safety != nil && len(o.Safety.Unvouched) > 0:
		return o.Safety.MayBeDropped()
	}
	return ""
}

// verified is the verdict on bills to which no harm is known. It claims only the links that have no gap.
func (o *Overview) verified() string {
	open := func(l Link) bool {
		return slices.ContainsFunc(o.Unverified, func(g Gap) bool { return g.Link == l && !g.Normal })
	}
	awaitsSums := slices.ContainsFunc(o.Unverified, func(g Gap) bool { return g.Normal })
	switch {
	case open(Sent):
		return "weir hasn't checked recently whether any item is lost."
	case open(Aggregated):
		return "weir has lost no item, but raw usage isn't verified."
	case open(Counted):
		return "weir has lost no item, but the provider's count isn't fully verified."
	case awaitsSums && o.Stopped(): // "normal" would seem to be about the standstill
		return "No item is lost, and the usage that waits is kept."
	case awaitsSums:
		return "No item is lost. " + o.Flow.Provider() + " has yet to confirm the latest usage, which is normal."
	case open(Invoiced):
		return "No item is lost or counted twice, but invoices aren't fully verified."
	}
	return "No item is lost or billed twice."
}

// delivered is the verdict on messages, of which none is known to be lost or in the queue.
func (o *Overview) delivered() string {
	rowsLeft := func(p problem.Case) bool { return p.Family() == "subscription" }
	switch {
	case o.BacklogErr != nil || o.QueueErr != nil:
		return "Whether all events are delivered isn't known."
	case slices.ContainsFunc(o.Needs, rowsLeft):
		return "Not all events are delivered."
	case o.waitingSince() == nil:
		return "All events are delivered."
	case len(o.interruptions()) > 0:
		return "Events are waiting to be delivered."
	}
	return "All events are delivered or on their way."
}
