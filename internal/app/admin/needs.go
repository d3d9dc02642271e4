package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// needsOf returns the open problems, the most urgent first.
func needsOf(f *Flow, s *monitor.Safety, queue *Waiting, invoices []problem.Case) []problem.Case {
	all := append([]problem.Case{}, slices.Concat(unserved(f), losses(f, s), invoices,
		troubles(f), announced(f), operatorPauses(f), standstills(f), decisions(f, s, queue), differences(s, f.Provider()), s.Problems, reported(f), deadRelays(f), slotAtRisk(f), unverifiable(f), polling(f))...)
	all = slices.DeleteFunc(all, f.followsFromPause)
	all = append(all, waitsBeforeItems(f, all)...)
	f.noteFailoverEffects(all)
	f.rank(all)
	return all
}

// openItems is agreeing for a lane's open items, whose number may not be known.
func openItems(l *Lane, one, many string) string {
	if l.Waiting == nil {
		return "Items " + many
	}
	return agreeing(*l.Waiting, "item "+one, "items "+many)
}

func unserved(f *Flow) (all []problem.Case) {
	if f.mutedRole != "" {
		return []problem.Case{problem.New("trouble.privileges", problem.Bad,
			"Have the owner run `weir migrate roles`; `weir doctor` lists what is missing. The relays then continue by themselves.",
			"Relays are connected, but their role `%s` has lost privileges, so they can't report. Nothing is lost.", f.mutedRole)}
	}
	if !f.Runs() {
		n := problem.Case{Code: "stopped.relays", Level: problem.Bad, Text: "No relay runs. Nothing is lost; nothing is sent either.", Fix: "Start `weir run`: it continues where it stopped."}
		if f.fellSilent() {
			n.Fix += " If it still runs, it is cut off from Postgres, and its log says why."
		}
		if f.Last != nil {
			n.Since, n.Fix = &f.Last.At, fmt.Sprintf("The last one was `%s`. %s", f.Last.Owner, n.Fix)
		}
		all = append(all, n)
	}
	for _, l := range f.Lanes {
		if l.Runs() || l.Since == nil || !f.Runs() && !l.Unknown() {
			continue
		}
		n := problem.Case{Code: "unserved.lane", Level: problem.Bad, Broken: l.Unknown(), Since: l.Since, By: l.Closes,
			Text: fmt.Sprintf("%s addressed to lane `%s`, which no relay runs.", openItems(l, "is", "are"), l.Lane),
			Fix:  "Configure the lane, or correct the producer's `exporter`."}.In(l.Lane)
		if l.Source != "" {
			n.Fix = fmt.Sprintf("The first is from source `%s`. %s", l.Source, n.Fix)
		}
		all = append(all, n)
	}
	return all
}

// countDrift returns by how many items the counts of states were wrong at their last audit.
func countDrift(f *Flow) int64 {
	if r := f.Leader(); r != nil {
		return r.Report.Stream.Drift
	}
	return 0
}

// usageDrift reports whether a relay has found rows of usage that differ from what was counted.
func usageDrift(f *Flow) bool {
	return slices.ContainsFunc(f.Relays, func(r monitor.Relay) bool { return r.Report != nil && r.Report.Usage != nil && r.Report.Usage.Drift })
}

func losses(f *Flow, s *monitor.Safety) (all []problem.Case) {
	lost := func(code, text, more string) {
		all = append(all, problem.Case{Code: code, Level: problem.Bad, Text: text, Fix: more})
	}
	if s.Unstaged > 0 {
		lost("lost.unstaged", agreeing(s.Unstaged, "row of the outbox has no state, and is", "rows of the outbox have no state, and are")+" never sent.",
			"The outbox's triggers didn't run. Run `weir mend`.")
	}
	if s.Orphaned > 0 {
		lost("lost.orphaned", agreeing(s.Orphaned, "delivery row has lost its item", "delivery rows have lost their items")+", so there is nothing to send.",
			"Find out who deletes rows of `weir.outbox`, and run `weir mend`. Enqueue only the items that their destination lacks, with their earlier `subject_ref`.")
	}
	if n := countDrift(f); n > 0 {
		all = append(all, problem.Case{Code: "counts.drift", Level: problem.Warn, Text: "The counts of states were off by " + agreeing(n, "item", "items") + ". That affects no item.",
			Fix: "Find out who changes or deletes rows of `weir.deliveries`. The counts are corrected, and this notice disappears after the next audit."})
	}
	located := slices.ContainsFunc(s.Problems, func(p problem.Case) bool { return p.Code == "usage.drift" })
	if s.Unplaced != 0 || usageDrift(f) && !located {
		lost("lost.usage", "The rows of usage differ from what the windows have.", "`weir usage status` and `weir usage audit` say where.")
		all[len(all)-1].Broken = s.Unplaced > 0 // no window will bill those rows
	}
	if len(s.Twice) > 0 {
		all = append(all, problem.Case{Code: "twice.resent", Level: problem.Bad, Item: s.Twice[0],
			Text: agreeing(int64(len(s.Twice)), "item was", "items were") + " sent again when the provider may have forgotten the first time.",
			Fix:  "This notice disappears when the provider's sums agree. If they are too high, correct the bill there, unless somebody has done so, and acknowledge the hour."})
	}
	return all
}

// troubles returns what keeps relays from their work, each problem once. Steps that fail with one error are one problem.
// So is one step that fails in several relays, whose errors differ in addresses and timing.
func troubles(f *Flow) (all []problem.Case) {
	add := func(n problem.Case) {
		same := func(k problem.Case) bool { return k.More() == n.More() || k.Code == n.Code && k.Lane == n.Lane }
		switch i := slices.IndexFunc(all, same); {
		case i < 0:
			all = append(all, n)
		case n.Broken && !all[i].Broken, n.Level != problem.Info && all[i].Level == problem.Info:
			all[i] = n
		}
	}
	for _, r := range f.Relays {
		if r.Report == nil {
			continue
		}
		if r.Report.Away != "" {
			add(problem.Case{Code: "trouble.copy", Level: problem.Bad, Text: fmt.Sprintf("`%s` sends nothing from this copy of the database.", r.Owner), Fix: r.Report.Away + "."})
		}
		for _, t := range r.Report.Troubles {
			if t.Step == relay.StepPlace && sendsElsewhere(r.Lanes[t.Lane]) { // announced has it
				continue
			}
			if waitsBriefly(t, f.Now) {
				add(problem.New("trouble."+string(t.Step), problem.Info, "It tries again by itself. If the lock lasts, this names its holder.",
					"No action needed: a lock has kept `%s` from %s for a moment.", r.Owner, t.Step.Work()).In(t.Lane))
				continue
			}
			n := problem.Case{Code: "trouble." + string(t.Step), Level: problem.Warn, Since: &t.Since, Text: fmt.Sprintf("`%s` fails at %s.", r.Owner, t.Step.Work()),
				Cause: t.Error, Fix: cmp.Or(t.Fix, "look up this error in Postgres's log, which has the statement that fails")}.In(t.Lane)
			if t.Blocks() {
				n.Level, n.Text = problem.Bad, n.Text+" Items wait."
			}
			n.Broken = t.Blocks() && t.Lasts(f.Now) || t.Step == relay.StepRow
			add(n)
		}
		if u := r.Report.Usage; u != nil && u.Error != "" {
			add(problem.Case{Code: "trouble.counting", Level: problem.Bad, Broken: true, Text: fmt.Sprintf("`%s` can't count usage. The rows are kept.", r.Owner),
				Cause: u.Error, Fix: "follow the steps for WeirUsageFails in docs/runbook/bills.md"})
		}
	}
	return all
}

// waitsBriefly reports whether a step has met a lock that may be one of seconds, as of a migration. A report has only the
// error's text.
func waitsBriefly(t relay.Trouble, now time.Time) bool {
	return t.Step != relay.StepRow && !t.Lasts(now) && strings.Contains(t.Error, "(SQLSTATE 55P03)")
}

func standstills(f *Flow) (all []problem.Case) {
	for _, l := range f.Lanes {
		switch {
		case l.HaltedBy != 0:
			all = append(all, problem.Case{Code: "halted.lane", Level: problem.Warn, Broken: true, Item: l.HaltedBy, By: l.Closes,
				Text: fmt.Sprintf("Lane `%s` is blocked by item %d. %s.", l.Lane, l.HaltedBy, openItems(l, "waits", "wait")),
				Fix:  "Requeue, recover or abandon that item. The lane keeps its order, and continues then."}.In(l.Lane))
		case l.Paused != nil:
			all = append(all, pausedLane(f, l))
		case l.Delay != nil:
			all = append(all, l.Delay.Case)
		}
	}
	return all
}

// pausedLane returns the problem of a lane whose breaker is open. A short outage needs nobody, and one that may soon
// page does.
func pausedLane(f *Flow, l *Lane) problem.Case {
	p := problem.Case{Code: "paused.lane", Since: &l.Paused.Pause.Since}.In(l.Lane)
	text := fmt.Sprintf("`%s` can't send, because %s. %s.", l.Lane, l.Cause(), openItems(l, "waits", "wait"))
	p.Text = "Lane " + text
	p.Fix = "No attempts are used up, and nothing is lost. It tries again by itself"
	if next := l.Paused.NextProbe; next != nil && next.Sub(f.Now) >= time.Second {
		p.Fix += " in " + units.Age(next.Sub(f.Now))
	}
	if d := l.CatchUp(); d > 0 {
		p.Fix += "; the backlog then takes at least " + units.Age(d)
	}
	p.Fix += "."
	lasted := f.Age(*p.Since)
	switch {
	case !l.MendsItself():
		p.Level = problem.Bad
		p.Broken = true
		p.By = l.Closes
		p.Fix = l.Mend() + ". " + p.Fix
	case l.Since != nil && (lasted > outageAfter || f.Age(*l.Since) > behindAfter):
		p.Level = problem.Warn
		p.Broken = lasted > longPause
		p.By = l.Closes
		p.Fix = "Check whether " + l.Provider() + " is down, and whether the relays' hosts reach the lane's URL. " + p.Fix
	default:
		p.Text = "No action needed: lane " + text
	}
	if calls := slices.Concat(l.Paused.Pause.Causes, l.Paused.Pause.Latest); len(calls) > 0 && p.Level != problem.Info {
		last := calls[len(calls)-1]
		p.Cause = fmt.Sprintf("Item %d failed with %s", last.Item, last.Cause)
		if last.Item == 0 {
			p.Cause = "A check failed with " + last.Cause
		}
	}
	return p
}

// polling returns why no relay reads the WAL, if one is about to. What keeps them from it for good is a trouble.
func polling(f *Flow) []problem.Case {
	for _, r := range f.Relays {
		if r.Report == nil || f.Leader() != nil {
			continue
		}
		why := map[replication.Mode]string{
			replication.Creating:   "weir has a new slot when the oldest open transaction has ended.",
			replication.Polling:    "weir must not stream: " + r.Report.Stream.Reason + ".",
			replication.Connecting: "weir keeps connecting. " + r.Report.Stream.Reason,
		}[r.Report.Stream.Mode]
		if why != "" {
			return []problem.Case{{Code: "polling.stream", Text: "No action needed: no relay reads the WAL. Items are found by polling.", Fix: "That is slower by up to `relay.poll_interval`, and just as safe. " + why}}
		}
	}
	return nil
}
