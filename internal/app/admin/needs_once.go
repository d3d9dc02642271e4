package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/subscription"
)

// This file gives one cause one problem: it drops what only follows from a lane's pause, lets no effect page beside its
// cause, and joins what differs only in its meter.

// databaseStops are the problems that stop all work in a database. They come together, and the first explains the rest.
var databaseStops = []*problem.Kind{
	delivery.OnACopy, delivery.Muted, delivery.CommitFails, delivery.LookFails, delivery.HomeFails, delivery.SettleFails,
	delivery.ClaimFails, delivery.SweepFails, delivery.DueFails, delivery.NoRelay,
}

// pageOnce makes milder what follows from a problem that pages. Of two that explain each other, the first stays.
func pageOnce(problems []problem.Case) {
	for i, p := range slices.Backward(problems) {
		for j, cause := range problems {
			if i == j || !cause.Pages() {
				continue
			}
			if left := severityBeside(cause, p); p.Severity.Exceeds(left) {
				p = p.As(left)
				p.UrgentAt = nil
			}
		}
		problems[i] = p
	}
}

// severityBeside returns the most that is left of a problem while cause pages. A mere effect is a warning. What may have
// a cause of its own stays a ticket, and pages again if it outlasts the other.
func severityBeside(cause, p problem.Case) problem.Severity {
	stop := slices.IndexFunc(databaseStops, func(k *problem.Kind) bool { return cause.Is(k) })
	stopsLane := cause.Lane == p.Lane && (cause.Is(waits...) || cause.Is(delivery.PlaceFails, delivery.RowFails, delivery.OtherDestination, delivery.Stalled))
	switch {
	case stop >= 0 && (p.Is(databaseStops[stop:]...) || p.Is(stopEffects...)),
		p.Is(delays...) && (stop >= 0 || stopsLane || cause.Is(delivery.ClockFails)),
		p.Is(delivery.MayHaveDied) && cause.Is(delivery.MayHaveDied),
		p.Is(delivery.PlaceFails) && cause.Is(delivery.CommitFails, delivery.LookFails):
		return problem.Warning
	case stop >= 0 && (p.Is(delivery.CountingFails) || stopsCounting(p) || p.Is(subscription.Failing)),
		stop >= 0 && p.Is(delivery.Unserved) && !cause.Is(delivery.NoRelay),
		cause.Is(delivery.StageFails) && p.Is(delivery.SchemaFails, delivery.Unstaged, delivery.Orphaned),
		cause.Is(delivery.RowFails) && p.Is(delivery.RowRefused),
		cause.Is(delivery.CountingFails) && stopsCounting(p),
		stopsCounting(cause) && p.Is(count.Lags):
		return problem.Ticket
	}
	return problem.Page
}

// stopEffects come with any of the databaseStops.
var stopEffects = []*problem.Kind{
	delivery.Stalled, delivery.StreamFails, delivery.CheckpointFails, delivery.PresenceFails, delivery.AttendFails,
	delivery.Polling, delivery.SlotBehind, delivery.StaleOutcomes, problem.Failed,
}

func stopsCounting(p problem.Case) bool {
	return p.Is(count.NoMeters, count.SourceFails, count.Lags)
}

// stoppedByProvider returns a lane if its items wait because its provider is down or refuses the key, and otherwise nil.
func (f *Flow) stoppedByProvider(name string) *Lane {
	for _, l := range f.Lanes {
		if l.Lane != name || l.Paused == nil || l.HaltedBy != 0 {
			continue
		}
		if l.Paused.Paused == schedule.Unauthorized || l.Paused.Paused == schedule.Unreachable && l.Since != nil {
			return l
		}
	}
	return nil
}

// followsFromPause reports whether a problem says only that something else fails at a provider which has stopped its
// lane. If the problem outlasts the pause, it is shown again.
func (f *Flow) followsFromPause(p problem.Case) bool {
	l := f.stoppedByProvider(p.Lane)
	if l == nil {
		return false
	}
	if p.Is(accounts.CredentialsRefused) {
		return l.Paused.Paused == schedule.Unauthorized
	}
	return p.Is(reconcile.SumsUnread, periods.Failing, cutover.WatchFails, job.Overdue)
}

// repeatsDoubling reports whether a problem says only that a lane holds usage, whose customer another one names.
func repeatsDoubling(p problem.Case, others []problem.Case) bool {
	names := func(other problem.Case) bool {
		return other.Is(payers.Doubling) && other.Fails() && other.Lane == p.Lane
	}
	return p.Is(delivery.Doubled) && slices.ContainsFunc(others, names)
}

// joinMeters returns the problems, with one for all meters that have the same problem and the same fix. That one keeps the
// place, the Meter and the Amount of the first.
func joinMeters(problems []problem.Case) []problem.Case {
	var groups []meterGroup
	for _, p := range problems {
		if i := slices.IndexFunc(groups, func(g meterGroup) bool { return g.takes(p) }); i >= 0 {
			groups[i] = append(groups[i], p)
		} else {
			groups = append(groups, meterGroup{p})
		}
	}
	joined := make([]problem.Case, len(groups))
	for i, g := range groups {
		joined[i] = g.problem()
	}
	return joined
}

// meterGroup is problems of different meters that need the same step.
type meterGroup []problem.Case

func (g meterGroup) takes(p problem.Case) bool {
	first := g[0]
	hasMeter := func(q problem.Case) bool { return q.Meter == p.Meter }
	if p.Meter == "" || first.Meter == "" || slices.ContainsFunc(g, hasMeter) {
		return false
	}
	sameKind := p.Code == first.Code && p.Severity == first.Severity && p.Cause == first.Cause
	sameSubject := p.Lane == first.Lane && p.Tenant == first.Tenant && p.Customer == first.Customer
	return sameKind && sameSubject && equalButMeter(first.Fix, first.Meter, p.Fix, p.Meter)
}

// textsJoined is how many meters of a group keep their own sentences.
const textsJoined = 5

func (g meterGroup) problem() problem.Case {
	joined := g[0]
	if len(g) == 1 {
		return joined
	}
	texts := []string{sentence(joined.Text)}
	var alike, withOwnFix []string
	for _, p := range g[1:] {
		if equalButMeter(g[0].Text, g[0].Meter, p.Text, p.Meter) {
			alike = append(alike, p.Meter)
		} else {
			texts = append(texts, sentence(p.Text))
		}
		if p.Fix != joined.Fix {
			withOwnFix = append(withOwnFix, p.Meter)
		}
		joined.Decisions = slices.Concat(joined.Decisions, p.Decisions)
		joined.Since = earliest(joined.Since, p.Since)
		joined.By = earliest(joined.By, p.By)
	}
	if len(alike) > 0 {
		texts[0] += " The same holds for " + problem.MeterNames(alike) + "."
	}
	if more := len(texts) - textsJoined; more > 0 {
		texts = append(texts[:textsJoined], fmt.Sprintf("The same kind of problem affects %s.", units.Plural(more, "more meter")))
	}
	joined.Text = strings.Join(texts, " ")
	if len(withOwnFix) > 0 {
		joined.Fix = sentence(joined.Fix) + " Do the same for " + problem.MeterNames(withOwnFix) + "."
	}
	return joined
}

// equalButMeter reports whether two texts differ only in that each names its own meter.
func equalButMeter(a, meterOfA, b, meterOfB string) bool {
	for a != "" && b != "" {
		switch {
		case strings.HasPrefix(a, meterOfA) && strings.HasPrefix(b, meterOfB):
			a = a[len(meterOfA):]
			b = b[len(meterOfB):]
		case a[0] == b[0]:
			a = a[1:]
			b = b[1:]
		default:
			return false
		}
	}
	return a == b
}

// sentence returns a text with a full stop.
func sentence(text string) string { return strings.TrimSuffix(text, ".") + "." }

// earliest returns the earlier of two times, of which each may be missing.
func earliest(a, b *time.Time) *time.Time {
	if a == nil || b != nil && b.Before(*a) {
		return b
	}
	return a
}
