package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// decisions returns the largest group of the queue, and the rest of it.
func decisions(f *Flow, s *monitor.Safety, queue *Waiting) (all []problem.Case) {
	if len(queue.Groups) == 0 {
		return nil
	}
	add := func(n problem.Case, groups ...Group) {
		n.Unbilled = slices.ContainsFunc(groups, f.unbilled)
		mayOweNothing := func(g Group) bool { return g.State == machine.Uncertain || !f.unbilled(g) }
		if !slices.ContainsFunc(groups, mayOweNothing) {
			n.Text += " Until you act, this usage counts as unbilled."
		}
		for _, g := range groups {
			if g.corrected != "" {
				n.Text += " " + g.corrected
			}
		}
		all = append(all, f.withDeadline(n.As(queueSeverity(groups)), s, groups))
	}
	g, rest := queue.Groups[0], queue.Groups[1:]
	add(g.problem(delivery.Queued), g)
	if len(rest) == 0 {
		return all
	}
	var uncertain int64
	for _, g := range rest {
		if g.mayBeBilled() {
			uncertain += g.Items
		}
	}
	n := rest[0].problem(delivery.AlsoQueued)
	if len(rest) > 1 {
		n = delivery.AlsoQueued.New("Run `weir queue`, which says what to do about each reason.",
			"%s for a decision: %s.", units.Agreeing(queue.Items-g.Items, "item waits", "items wait"), listGroups(rest))
		n = rest[max(0, slices.IndexFunc(rest, f.unbilled))].describe(n, rest...)
	}
	if uncertain > 0 {
		n.Fix += " An uncertain item may have arrived, so resending it is safe only while the provider ignores " +
			"duplicates. Stripe does so for 24 hours after the first attempt."
	}
	add(n, rest...)
	return all
}

// withDeadline gives the problem of some groups the earliest deadline that their own items have.
func (f *Flow) withDeadline(n problem.Case, s *monitor.Safety, groups []Group) problem.Case {
	var whose string
	var usage []unbilled.Part
	for _, g := range groups {
		usage = append(usage, g.usage...)
		for _, d := range s.Deadlines {
			own := d.State == g.State && d.Reason == g.Code
			if own && !g.settled && f.mayBeInvoiced(g) && (n.By == nil || d.Closes.Before(*n.By)) {
				n.By = &d.Closes
				n.Resend = false
				whose = d.Tenant
			}
		}
		if by := s.Resend[g.Code]; g.mayBeBilled() && by.After(f.Now) && (n.By == nil || by.Before(*n.By)) {
			n.By = &by
			n.Resend = true
		}
	}
	namesOthers := whose != n.Tenant || len(unbilled.Add(usage).Names()) > 1
	if n.By != nil && !n.Resend && namesOthers {
		n.Text += " The first invoice to close is that of tenant `" + sanitize.Line(whose) + "`."
	}
	return n
}

// queueSeverity returns whom groups of the queue need. An uncertain item can be resent safely only for a day, while
// one whose usage is written off only has to be tidied away.
func queueSeverity(groups []Group) problem.Severity {
	switch {
	case slices.ContainsFunc(groups, func(g Group) bool { return g.State == machine.Uncertain }):
		return problem.Page
	case slices.ContainsFunc(groups, func(g Group) bool { return !g.settled }):
		return problem.Ticket
	}
	return problem.Warning
}

// Counted says how many items the group has, as in "2 items are rejected".
func (g Group) Counted() string {
	return units.Agreeing(g.Items, "item is", "items are") + " " + string(g.State)
}

// problem describes the group's items.
func (g Group) problem(k *problem.Kind) problem.Case {
	p := k.New(g.Advice()+".", "%s: %s (`%s`).", g.Counted(), g.cause(), g.Code)
	p.Since = &g.Oldest
	return g.describe(p, g)
}

// cause is the group's Words, unless the status of a refusal says more than those.
func (g Group) cause() string {
	status := monitor.Answer(g.Code)
	if status == "" || reasons[g.Code].Words != "" || g.State == machine.Uncertain || g.settled {
		return g.Words
	}
	return "The destination answered with " + status
}

// listGroups names the first groups, as in "4 rejected (`http_400`), 2 uncertain (`timeout`)".
func listGroups(groups []Group) string {
	const most = 3
	var words []string
	for _, g := range groups[:min(most, len(groups))] {
		words = append(words, fmt.Sprintf("%d %s (`%s`)", units.Count(g.Items), g.State, g.Code))
	}
	if len(groups) > most {
		words = append(words, "and others")
	}
	return strings.Join(words, ", ")
}

// mayBeBilled reports whether the group's items are uncertain, and no messages.
func (g Group) mayBeBilled() bool { return g.State == machine.Uncertain && g.Fate != Delivered }

// describe adds the usage of some groups to their problem, or else names the first item of g, which is one of them. Only a
// single item's value is the case's Amount.
func (g Group) describe(p problem.Case, groups ...Group) problem.Case {
	p.Subject = g.first
	if len(groups) > 1 || g.Items > 1 {
		var parts []unbilled.Part
		for _, one := range groups {
			parts = append(parts, one.usage...)
		}
		if slices.ContainsFunc(parts, func(part unbilled.Part) bool { return part.Quantity.HasNumber() }) {
			p.Text += " Their usage is " + sanitize.Line(unbilled.Add(parts).Whose()) + "."
		} else {
			p.Text += " One of the items is " + p.Whose() + "."
		}
		return p
	}
	p.Amount = g.value
	if p.Amount != "" && p.Meter != "" {
		p.Text += " The item has " + p.Whose() + "."
	} else {
		p.Text += " The item is " + p.Whose() + "."
	}
	return p
}

// heldUsage returns the problems of the usage that is held.
func heldUsage(s *monitor.Safety) []problem.Case {
	return count.HeldCases(s.Held, s.Problems, payers.ViewFix(s.Problems))
}

// unverifiable returns the lanes whose comparison with the provider's sums fails.
func unverifiable(f *Flow) (all []problem.Case) {
	for _, l := range f.Lanes {
		i := slices.IndexFunc(l.Relays, func(r LaneRelay) bool {
			return r.Report != nil && r.Report.Verifying != nil && r.Report.Verifying.Error != ""
		})
		if i < 0 {
			continue
		}
		all = append(all, l.Relays[i].Report.Verifying.Problem(l.Lane, l.Provider(), f.Now))
	}
	return all
}

// unbilled reports whether a group of the queue has items for a billing provider, which nobody has held back or
// written off.
func (f *Flow) unbilled(g Group) bool {
	return g.Code != machine.Held && g.Code != repeated && !g.settled && slices.ContainsFunc(g.Lanes, f.types.bills)
}

// mayBeInvoiced reports whether an invoice may wait for the items of a group of the queue.
func (f *Flow) mayBeInvoiced(g Group) bool {
	if g.Code == repeated {
		return false
	}
	return len(g.Lanes) == 0 || slices.ContainsFunc(g.Lanes, func(lane string) bool { return !f.types.onlyMessages(lane) })
}
