package admin

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

// underWay is how long an event may wait before the first line mentions it. While one does, the lane flows only if an
// item was accepted within that time.
const underWay = 10 * time.Second

// extent is how much of the flow an interruption stops, the worst first.
type extent int

const (
	stopsAll extent = iota
	stopsSome
	onlyDelays
)

// interruption is why usage or events don't flow as they should. Lanes of both kinds have the same rules.
type interruption struct {
	extent extent
	lane   *Lane     // nil if it isn't about one lane
	since  time.Time // zero if it isn't known
	why    string    // a clause; a delay may have none
}

// interruptions returns what stops or delays the flow, the worst first, and a cause before its effects.
func (o *Overview) interruptions() []interruption {
	all := o.relayInterruptions()
	for _, p := range o.Needs {
		if why := p.Kind().Stops; why != "" && p.Needy() {
			all = append(all, interruption{extent: stopsSome, since: deref(p.Since), why: why})
		}
	}
	causeIsKnown := len(all) > 0
	for _, l := range o.Lanes {
		i, found := o.laneInterruption(l)
		if found && (l.Since != nil || l.PausedBy != nil || l.Paused != nil || !causeIsKnown) {
			all = append(all, i)
		}
	}
	slices.SortStableFunc(all, func(a, b interruption) int {
		return cmp.Or(cmp.Compare(a.extent, b.extent), cmp.Compare(o.laneOrder(a.lane), o.laneOrder(b.lane)))
	})
	return all
}

// laneOrder ranks interruptions of one extent: those of no single lane, of usage, and of events. Among lanes of one kind,
// those in which nothing waits come last.
func (f *Flow) laneOrder(l *Lane) int {
	if l == nil {
		return 0
	}
	rank := 1
	if f.types.onlyMessages(l.Lane) {
		rank += 2
	}
	if l.WaitingSince() == nil {
		rank++
	}
	return rank
}

// relayInterruptions returns what keeps the relays from working in all lanes.
func (f *Flow) relayInterruptions() (all []interruption) {
	if !f.Runs() {
		i := interruption{why: "no relay runs"}
		if f.mutedRole != "" {
			i.why = "the relays have lost their database privileges"
		}
		if f.Last != nil {
			i.since = f.Last.At
		} else if since := f.waitingSince(); since != nil {
			i.since = *since
		}
		return []interruption{i}
	}
	var heard int
	for _, r := range f.Relays {
		if !r.Silent {
			heard++
		}
		if i, found := reportedInterruption(deref(r.Report), f.Now); found {
			all = append(all, i)
		}
	}
	if len(all) < heard {
		for i := range all {
			all[i].extent = stopsSome
		}
	}
	return all
}

// reportedInterruption returns what keeps one relay from working.
func reportedInterruption(r monitor.Report, now time.Time) (interruption, bool) {
	if r.Away != "" {
		return interruption{why: "this database seems to be a copy, so weir sends nothing from it"}, true
	}
	for _, t := range r.Troubles {
		if !t.Blocks() || !t.Lasts(now) {
			continue
		}
		i := interruption{since: t.Since, why: "weir fails at " + t.Step.Work()}
		if t.Lane != "" && len(r.Lanes) > 1 {
			i.extent = stopsSome
		}
		return i, true
	}
	if r.Usage != nil && r.Usage.Error != "" {
		return interruption{since: r.Usage.CountedAt, why: "weir fails to add up raw usage"}, true
	}
	return interruption{}, false
}

// waitingSince returns since when the oldest event of any lane has waited, or nil.
func (f *Flow) waitingSince() (first *time.Time) {
	for _, l := range f.Lanes {
		first = earliest(first, l.WaitingSince())
	}
	return first
}

// laneInterruption returns what stops or delays one lane. A lane has stood still since its oldest event began to wait,
// or since the destination last took one, if that is later.
func (f *Flow) laneInterruption(l *Lane) (interruption, bool) {
	p := l.progress()
	waiting := l.WaitingSince()
	stop := interruption{lane: l}
	if waiting != nil {
		stop.since = slices.MaxFunc([]time.Time{*waiting, p.success}, time.Time.Compare)
	}
	const keepsTrying = ", and weir keeps trying"
	switch {
	case l.PausedBy != nil:
		stop.since = l.PausedBy.Since
		stop.why = l.PausedBy.Actor + " has paused the lane"
	case l.HaltedBy != 0:
		stop.why = "a failed item blocks the lane until you resolve it"
	case l.Paused != nil && l.Paused.Paused != schedule.RateLimited:
		stop.since = cmp.Or(stop.since, deref(l.Paused.Pause).Since)
		stop.why = l.briefCause()
		if l.MendsItself() {
			stop.why += keepsTrying
		}
		if l.sendsBesidePause() {
			stop.extent = stopsSome
			stop.since = l.Paused.Pause.Since
		}
	case l.Runs() && !p.alive:
		stop.why = "the relay may have died"
	case waiting == nil:
		return stop, false
	case !l.Runs():
		stop.why = "no relay runs the lane"
	case l.Since != nil && p.failing > 0 && !p.sentSince(p.newest):
		stop.why = "sends fail with " + cmp.Or(p.longest.Code, "errors") + keepsTrying
	case p.hangs() && l.Since != nil:
		stop.why = l.Provider() + " answers no call" + keepsTrying
	case p.idle && f.Age(stop.since) > underWay, f.Age(*waiting) > behindAfter && !p.sentSince(*waiting):
		cause := f.delayCause(l)
		stop.why = cmp.Or(cause, "no item has been accepted")
		if cause != "" && l.Paused == nil && p.sentSince(*waiting) { // the rest has passed, and the lane is quiet
			stop.extent = stopsSome
			stop.since = *waiting
		}
	default:
		late := interruption{extent: onlyDelays, lane: l, since: *waiting, why: f.delayCause(l)}
		return late, f.Age(*waiting) > underWay
	}
	return stop, true
}

// sendsBesidePause reports whether another relay has sent items since the lane's pause began, as in a rolling deploy of a
// wrong key.
func (l *Lane) sendsBesidePause() bool {
	return l.Paused.Pause != nil && slices.ContainsFunc(l.Relays, func(r LaneRelay) bool {
		report := deref(r.Report)
		return !r.Silent && report.Paused == "" && deref(report.LastSuccess).Sub(l.Paused.Pause.Since) > time.Second
	})
}

// delayCause says why the oldest event of a lane waits, or is "".
func (f *Flow) delayCause(l *Lane) string {
	oldest := *l.WaitingSince()
	switch failing := l.progress().failing; {
	case l.InTable != nil && oldest.Equal(l.InTable.Since):
		return "rows wait in " + l.InTable.Table
	case l.Paused != nil:
		return l.briefCause()
	case l.InUsage != nil && oldest.Equal(l.InUsage.Since):
		if l.InUsage.Locked {
			return "a database lock holds up the aggregation of raw usage"
		}
		for _, r := range f.Relays {
			if u := deref(r.Report).Usage; u != nil && u.SlowedBy != "" {
				return "the old snapshot of " + u.SlowedBy + " slows down aggregation"
			}
		}
		return "raw usage waits to be added up for sending"
	case failing > 0:
		return "sends fail for " + l.progress().failingKeys()
	case l.Doubled:
		return "weir holds it back, so that no customer pays twice"
	}
	return l.oldItemsCause()
}

// oldItemsCause says why a relay can't ask the provider about the lane's old items, or is "". If the lane has only such
// items, it sends none, and so no failed call names the cause.
func (l *Lane) oldItemsCause() string {
	for _, r := range l.Relays {
		switch why := deref(r.Report).OldItems; {
		case r.Silent || why == "":
		case strings.Contains(why, reconcile.ErrDenied.Error()): // a report has only the error's text
			return "old items wait, since " + reconcile.ErrDenied.Error()
		default:
			return "old items wait, since the provider's sums can't be read"
		}
	}
	return ""
}

// Stopped reports whether anything that should flow doesn't.
func (o *Overview) Stopped() bool {
	all := o.interruptions()
	return len(all) > 0 && all[0].extent != onlyDelays
}

// Stoppage says what has stopped, as in "Events in lane hooks have stopped", or is "" if nothing has.
func (o *Overview) Stoppage() string {
	stops := slices.DeleteFunc(o.interruptions(), func(i interruption) bool { return i.extent == onlyDelays })
	if len(stops) == 0 {
		return ""
	}
	worst := stops[0]
	alone := worst.lane != nil && !slices.ContainsFunc(stops, func(i interruption) bool { return i.lane != worst.lane })
	s := subjectOf(o.OnlyMessages())
	if alone {
		s = subjectOf(o.types.onlyMessages(worst.lane.Lane))
	}
	name := s.name
	if worst.extent == stopsSome || !alone && worst.lane != nil && len(stops) < len(o.Lanes) {
		name = s.some
	}
	if alone {
		name += " in lane " + worst.lane.Lane
	}
	return sanitize.Line(name + " " + s.has + " stopped")
}

// subject has the words for what lanes carry.
type subject struct{ name, some, flows, doesNot, has, hasNot string }

func subjectOf(onlyMessages bool) subject {
	if onlyMessages {
		return subject{name: "Events", some: "Some events", flows: "flow", doesNot: "don't", has: "have", hasNot: "haven't"}
	}
	return subject{name: "Usage", some: "Some usage", flows: "flows", doesNot: "doesn't", has: "has", hasNot: "hasn't"}
}

// flows says whether usage or events flow, and otherwise since when and why they don't.
func (o *Overview) flows() string {
	s := subjectOf(o.OnlyMessages())
	all := o.interruptions()
	switch {
	case len(all) == 0 && o.BacklogErr != nil:
		return "weir can't read what waits to be sent."
	case len(all) == 0:
		return s.name + " " + s.flows + "."
	}
	worst := all[0]
	if worst.lane != nil && len(o.Lanes) > 1 {
		s = subjectOf(o.types.onlyMessages(worst.lane.Lane))
		s.name += " in lane " + worst.lane.Lane
	}
	if worst.extent == stopsSome {
		s.name = s.some
	}
	var text string
	switch age := units.Age(o.Age(worst.since)); {
	case worst.extent == onlyDelays:
		text = s.name + " " + s.flows + ", but up to " + age + " late"
	case worst.since.IsZero():
		text = s.name + " " + s.doesNot + " flow"
	default:
		text = s.name + " " + s.hasNot + " flowed for " + age
	}
	if worst.why != "" {
		text += ": " + worst.why
	}
	text += "."
	var others int64
	for _, i := range all[1:] {
		if worst.lane != nil && i.lane != nil && i.extent == stopsAll {
			others++
		}
	}
	if others > 0 {
		text += " " + units.Agreeing(others, "more lane has", "more lanes have") + " stopped."
	}
	return sanitize.Line(text)
}
