package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/subscription"
)

// This file decides when a problem is due. One that pages is due now, and the others can wait for working hours.

// night is how near a deadline must be, so that it can't wait for working hours.
const night = 16 * time.Hour

// behindAt returns when the wait of a lane begins to page, or nil if it never does. Only a lane of messages may rest
// during a person's pause, and catch up afterwards.
func (f *Flow) behindAt(l *Lane) *time.Time {
	since := l.WaitingSince()
	if since == nil || l.PausedBy != nil && f.types.onlyMessages(l.Lane) {
		return nil
	}
	at := since.Add(behindAfter)
	caughtUp := f.controls[l.Lane].WokenAt.Add(catchUpTime)
	if f.types.onlyMessages(l.Lane) && l.Paused == nil && l.progress().failing == 0 && caughtUp.After(at) {
		return &caughtUp
	}
	return &at
}

var (
	// delays are the problems of a lane that sends what it can, and waits all that say why a lane's items wait.
	delays = []*problem.Kind{delivery.Behind, delivery.Failing, delivery.Unanswered, delivery.MayHaveDied, delivery.Doubled}
	waits  = append([]*problem.Kind{delivery.Halted, delivery.CantSend, delivery.Paused, delivery.PausedTooLong}, delays...)
)

// explainsWait reports whether a problem is why the events of a lane wait.
func explainsWait(p problem.Case, l *Lane) bool {
	switch {
	case p.Is(subscription.Failing, subscription.RowsHeld):
		return l.InTable != nil
	case p.Is(delivery.CountingFails), p.Is(count.Lags):
		return l.InUsage != nil
	}
	return p.Lane == l.Lane && p.Is(waits...)
}

// waitsBeforeItems returns a problem for each lane that is behind for no known reason, since what waits isn't an item yet.
func waitsBeforeItems(f *Flow, known []problem.Case) (all []problem.Case) {
	for _, l := range f.Lanes {
		explains := func(p problem.Case) bool { return explainsWait(p, l) && p.Needy() }
		seconds, _ := l.SecondsBeforeItems()
		waited := time.Duration(seconds * float64(time.Second))
		if f.behindAt(l) == nil || waited < behindAfter || !l.Runs() || slices.ContainsFunc(known, explains) {
			continue
		}
		what, fix := "raw usage", "`weir usage status` shows how far weir has added up the raw usage."
		if l.StalledInTable() {
			what, fix = "a row of `"+l.InTable.Table+"`", "`weir subscriptions` says why, and whether the backlog shrinks."
		}
		p := delivery.Behind.New(fix,
			"Lane `%s` is behind: %s has waited for %s, and isn't queued for sending yet.", l.Lane, what, units.Age(waited))
		all = append(all, p.In(l.Lane).As(problem.Warning))
	}
	return all
}

// rank makes whatever has made a lane fall behind page, and marks what is about to. It leaves one page for each cause,
// and sorts the problems.
func (f *Flow) rank(problems []problem.Case) {
	for i, p := range problems {
		for _, l := range f.Lanes {
			switch at := f.behindAt(l); {
			case at == nil || p.Pages() || !p.Needy() || !explainsWait(p, l):
			case at.After(f.Now):
				p.UrgentAt = earliest(p.UrgentAt, at)
			default:
				p = p.As(problem.Page)
				p.UrgentAt = nil
			}
		}
		problems[i] = p
	}
	pageOnce(problems)
	slices.SortStableFunc(problems, byUrgency)
}

// byUrgency puts first what is due now or about to be. Then come the tickets without a deadline, what has one, earliest
// first, other warnings, and last what recovers by itself.
func byUrgency(a, b problem.Case) int {
	const hasDeadline = 3
	rank := func(p problem.Case) int {
		switch {
		case !p.Needy():
			return 5
		case p.Pages():
			return 0
		case p.UrgentAt != nil:
			return 1
		case p.By != nil:
			return hasDeadline
		case p.Fails():
			return 2
		}
		return 4
	}
	if rank(a) == hasDeadline && rank(b) == hasDeadline {
		return a.By.Compare(*b.By)
	}
	return cmp.Compare(rank(a), rank(b))
}

// Needy returns the Needs that don't end by themselves. Their number is the one that every page shows.
func (o *Overview) Needy() []problem.Case {
	return slices.DeleteFunc(slices.Clone(o.Needs), func(p problem.Case) bool { return !p.Needy() })
}

// OnlyWaits reports whether all that is Needy are delays that may still end before they become urgent. Then nobody is
// needed yet.
func (o *Overview) OnlyWaits() bool {
	needy := o.Needy()
	isNoWait := func(p problem.Case) bool { return p.UrgentAt == nil || p.Fails() }
	return o.Err() == nil && len(needy) > 0 && !slices.ContainsFunc(needy, isNoWait)
}

// Unread stands for the number of things that need a person, if something couldn't be read.
const Unread = "The list of problems may be incomplete."

// Needed says how many things need a person, and when. more are the errors of what a page has read besides the overview.
func (o *Overview) Needed(more ...error) string {
	needy := o.Needy()
	var urgent int
	var lasting []time.Duration   // until a wait becomes urgent
	var deadlines []time.Duration // before the next working day
	for _, p := range needy {
		switch {
		case p.Pages():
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
	case len(needy) == 0 && (o.PausedByPerson() || !o.Runs()):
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
