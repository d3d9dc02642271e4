package admin

import (
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// Stripe takes one call at a time for each customer and meter. That limit shows as a backlog that a healthy lane works
// off more slowly than its rate allows.

const (
	// busyCustomerAfter is the age of an item from which the limit is worth a word.
	busyCustomerAfter = 30 * time.Second
	// streamFailsAfter is the age from which it needs a person if the stream fails. By then a relay that can reach the
	// stream would have taken over.
	streamFailsAfter = time.Minute
	// busyCustomerBacklog is how many seconds of work are a backlog, and not a few items that wait for a retry.
	busyCustomerBacklog = 10
	// fullRate is the share of its rate from which that is what limits a lane.
	fullRate = 0.8
)

// waitsForBusyCustomer reports whether Stripe's limit for a customer and meter seems to hold the lane back.
func (l *Lane) waitsForBusyCustomer() bool {
	ordered := l.Settings.Order != "" && l.Settings.Order != machine.BestEffort
	if !provider.Of(l.Settings.Type).SerialCalls || ordered || l.Sent == nil || *l.Sent == 0 {
		return false
	}
	if l.progress().resumed.After(*l.Since) { // the backlog is what a standstill has left
		return false
	}
	claimed := 0
	for _, r := range l.Relays {
		if r.Report == nil || r.Report.Batch > 1 {
			return false
		}
		claimed += r.Report.InFlight
	}
	if allowed := l.Allowed(); allowed > 0 && *l.Sent >= fullRate*allowed {
		return false
	}
	return claimed > 1 && (l.Waiting == nil || float64(*l.Waiting) > busyCustomerBacklog**l.Sent)
}

// streamFailure returns why the relay that sends can't let items overflow to Stripe's stream, or "".
func (l *Lane) streamFailure() string {
	for _, r := range l.Relays {
		if r.Report != nil && !r.Report.StandsBy && !r.Report.Overflows && r.Report.StreamFailure != "" {
			return strings.ReplaceAll(r.Report.StreamFailure, "`", "'")
		}
	}
	return ""
}

// adviseOnBusyCustomer adds the cures to the delay of such a lane, unless that has another cause.
func (l *Lane) adviseOnBusyCustomer(age time.Duration) {
	if age < busyCustomerAfter || l.AwaitsSums || !l.waitsForBusyCustomer() && l.streamFailure() == "" {
		return
	}
	advice := fmt.Sprintf("The lane sends only %.0f items a second, probably because Stripe takes one call at a time for "+
		"each customer and meter. To send faster, record the events as raw usage, which weir adds up before sending. "+
		"Or let the items take Stripe's stream, its high-volume endpoint: docs/destinations/stripe.md has the conditions.",
		deref(l.Sent))
	severity := problem.Note
	if failure := l.streamFailure(); failure != "" {
		wait := "Items wait for single calls, which are slow, because calls to Stripe's meter event stream fail"
		if l.Streamed {
			wait = "Items that were tried on Stripe's meter event stream must be repeated there, or they could be billed " +
				"twice. They wait, because calls to that stream fail"
		}
		advice = wait + " (`" + failure + "`). Check that the lane's API key may use the stream and read events, and that " +
			"the relays can reach the stream's host. Sending then resumes by itself."
		hasBacklog := float64(deref(l.Waiting)) > busyCustomerBacklog*max(deref(l.Sent), 1)
		if age >= streamFailsAfter && (hasBacklog || l.Streamed) {
			severity = problem.Warning
		}
	}
	l.advise(advice, severity, age)
}

// advise adds a cure to the delay of a lane that is behind for no other known cause, or else names its backlog.
func (l *Lane) advise(advice string, least problem.Severity, age time.Duration) {
	switch {
	case l.Delay != nil && l.Delay.Is(delivery.Behind):
		l.Delay.Fix = advice + " " + l.Delay.Fix
		if least.Exceeds(l.Delay.Severity) {
			l.Delay.Case = l.Delay.As(least)
		}
	case l.Delay == nil && l.Waiting != nil:
		p := delivery.Behind.New(advice, "Lane `%s` has a backlog: its oldest item has waited for %s.", l.Lane, units.Age(age))
		l.Delay = &Delay{Case: p.In(l.Lane).As(least), Brief: "behind"}
	}
}
