package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/verify/payers"
)

// This file decides when a problem is due. What pages in deploy/prometheus/alerts.yml is due now, and a ticket can wait
// for working hours. An alert also waits for some minutes before it fires, which a person who looks doesn't have to.

// night is how near a deadline must be, so that it can't wait for working hours.
const night = 16 * time.Hour

// pages reports whether a problem's alert pages, however briefly items have waited.
func (f *Flow) pages(p problem.Case) bool {
	switch p.Code {
	case "stopped.relays", "delayed.no_relay", "unserved.lane", "halted.lane", "progress.stalled", "row.refused",
		"trouble.privileges", "trouble.copy", "trouble.destination", "trouble.schema", "trouble.clock",
		"lost.unstaged", "lost.orphaned", "copy.identities", "cutover.two_reporters", "cutover.databases_differ",
		"usage.no_meters", "usage.source", "usage.uncounted", "subscription.failing", "tables.unreadable", "tables.unrecorded":
		return p.Level != problem.Info
	case "paused.lane", "paused.deadline": // refused credentials; a horizon
		return p.Level == problem.Bad
	case payers.DoubledCode: // what is held makes its lane fall behind
		return p.Level == problem.Bad
	case "old.awaiting_sums": // an invoice is near
		return p.By != nil
	case "slot.at_risk":
		return deref(f.Slot).RetainedBytes > mostRetained
	case "trouble.lane": // it pages once it has delayed the lane
		return false
	}
	return p.Family() == "trouble" && p.Broken
}

// behindAt returns when the wait of a lane begins to page, or nil if it never does. Only a lane of messages may rest
// during a person's pause.
func (f *Flow) behindAt(l *Lane) *time.Time {
	since := l.WaitingSince()
	if since == nil || l.PausedBy != nil && f.types.onlyMessages(l.Lane) {
		return nil
	}
	return new(since.Add(behindAfter))
}

// explainsWait reports whether a problem is why the events of a lane wait.
func explainsWait(p problem.Case, l *Lane) bool {
	switch {
	case p.Code == "subscription.failing", p.Code == "subscription.held":
		return l.InTable != nil
	case p.Code == "trouble.counting", p.Code == "usage.uncounted":
		return l.InUsage != nil
	}
	return p.Lane == l.Lane && slices.Contains([]string{"paused", "delayed", "halted"}, p.Family())
}

// waitsBeforeItems returns a problem for each lane that is behind for no known reason, since what waits isn't an item yet.
func waitsBeforeItems(f *Flow, known []problem.Case) (all []problem.Case) {
	for _, l := range f.Lanes {
		explains := func(p problem.Case) bool { return explainsWait(p, l) && p.Level != problem.Info }
		seconds, _ := l.SecondsBeforeItems()
		waited := time.Duration(seconds * float64(time.Second))
		if f.behindAt(l) == nil || waited < behindAfter || !l.Runs() || slices.ContainsFunc(known, explains) {
			continue
		}
		what, fix := "raw usage", "`weir usage status` says how far it is counted."
		if l.StalledInTable() {
			what, fix = "a row of `"+l.InTable.Table+"`", "`weir subscriptions` says why, and whether the backlog shrinks."
		}
		p := problem.New("delayed.behind", problem.Warn, fix,
			"Lane `%s` is behind: %s has waited for %s, and isn't an item yet.", l.Lane, what, units.Age(waited))
		all = append(all, p.In(l.Lane))
	}
	return all
}

// rank marks the problems that are urgent or about to be, and sorts them.
func (f *Flow) rank(problems []problem.Case) {
	for i := range problems {
		p := &problems[i]
		p.Urgent = p.Urgent || f.pages(*p)
		for _, l := range f.Lanes {
			at := f.behindAt(l)
			if at == nil || p.Urgent || p.Level == problem.Info || !explainsWait(*p, l) {
				continue
			}
			p.Urgent = !at.After(f.Now) || p.Broken // what is broken doesn't end by waiting
			p.UrgentAt = at
		}
		if p.Urgent {
			p.UrgentAt = nil
		}
	}
	slices.SortStableFunc(problems, byUrgency)
}

// byUrgency puts first what is due now or about to be. Then come what is wrong and has no deadline, what has one,
// earliest first, other warnings, and last what recovers by itself.
func byUrgency(a, b problem.Case) int {
	const hasDeadline = 4
	rank := func(p problem.Case) int {
		switch {
		case p.Level == problem.Info:
			return 6
		case p.Urgent && p.Level == problem.Bad:
			return 0
		case p.Urgent:
			return 1
		case p.UrgentAt != nil:
			return 2
		case p.By != nil:
			return hasDeadline
		case p.Level == problem.Bad:
			return 3
		}
		return 5
	}
	if rank(a) == hasDeadline && rank(b) == hasDeadline {
		return a.By.Compare(*b.By)
	}
	return cmp.Compare(rank(a), rank(b))
}

// Needy returns the Needs that don't end by themselves. Their number is the one that every page shows.
func (o *Overview) Needy() []problem.Case {
	return slices.DeleteFunc(slices.Clone(o.Needs), func(p problem.Case) bool { return p.Level == problem.Info })
}

// OnlyWaits reports whether all that is Needy are delays that may still end before they become urgent. Then nobody is
// needed yet.
func (o *Overview) OnlyWaits() bool {
	needy := o.Needy()
	isNoWait := func(p problem.Case) bool { return p.UrgentAt == nil }
	return o.Err() == nil && len(needy) > 0 && !slices.ContainsFunc(needy, isNoWait)
}

// Unread stands for the number of things that need a person, if something couldn't be read.
const Unread = "What needs you can't be read in full."

// Needed says how many things need a person, and when. more are the errors of what a page has read besides the overview.
func (o *Overview) Needed(more ...error) string {
	needy := o.Needy()
	var urgent int
	var lasting []time.Duration   // until a wait becomes urgent
	var deadlines []time.Duration // before the next working day
	for _, p := range needy {
		switch {
		case p.Urgent:
			urgent++
		case p.UrgentAt != nil:
			lasting = append(lasting, p.UrgentAt.Sub(o.Now))
		case p.By != nil && p.By.After(o.Now) && p.By.Sub(o.Now) < night:
			deadlines = append(deadlines, p.By.Sub(o.Now))
		}
	}
	unread := o.Err() != nil || cmp.Or(more...) != nil
	things := numeral(len(needy)) + " things need you"
	if len(needy) == 1 {
		things = "One thing needs you"
	}
	switch {
	case unread && urgent > 0:
		return Unread + " Act now."
	case unread:
		return Unread
	case len(needy) == 0 && o.PausedByPerson():
		return "Nothing else needs you."
	case len(needy) == 0:
		return "Nothing needs you."
	case urgent == len(needy):
		return things + " now."
	case urgent > 0:
		return fmt.Sprintf("%s, %d of them now.", things, urgent)
	case o.OnlyWaits():
		return "Nothing needs you yet: act only if this lasts another " + units.Age(slices.Min(lasting)) + "."
	case len(deadlines) > 0 && len(needy) == 1:
		return things + " within " + units.Age(deadlines[0]) + "."
	case len(deadlines) > 0:
		return things + ", the first within " + units.Age(slices.Min(deadlines)) + "."
	case len(lasting) > 0:
		return things + ". None is urgent, unless the delay lasts another " + units.Age(slices.Min(lasting)) + "."
	case len(needy) == 1:
		return things + ", but it can wait for working hours."
	}
	return things + ", but they can wait for working hours."
}

// numeral writes a number at the beginning of a sentence.
func numeral(n int) string {
	if n < 2 || n > 9 {
		return fmt.Sprint(n)
	}
	return []string{"Two", "Three", "Four", "Five", "Six", "Seven", "Eight", "Nine"}[n-2]
}
