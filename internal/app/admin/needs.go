package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// needsOf returns the open problems, the most urgent first.
func needsOf(f *Flow, s *monitor.Safety, queue *Waiting, invoices []problem.Case) []problem.Case {
	all := append([]problem.Case{}, slices.Concat(
		noRelay(f), unserved(f), losses(f, s), invoices, troubles(f), announced(f), operatorPauses(f), standstills(f),
		decisions(f, s, queue), s.Cases(f.Provider(), monitor.Most, f.Now), heldUsage(s), s.Problems,
		reported(f), deadRelays(f), slotAtRisk(f), unverifiable(f), polling(f))...)
	all = slices.DeleteFunc(all, f.followsFromPause)
	all = append(all, waitsBeforeItems(f, all)...)
	all = slices.DeleteFunc(all, func(p problem.Case) bool { return repeatsDoubling(p, s.Problems) })
	f.noteFailoverEffects(all)
	f.rank(all)
	return all
}

// openItems is units.Agreeing for a lane's open items, whose number may not be known, or be that of an older checkpoint.
func openItems(l *Lane, one, many string) string {
	switch n := deref(l.Waiting); {
	case n > 0:
		return units.Agreeing(n, "item "+one, "items "+many)
	case l.Waiting != nil && l.Since == nil:
		return "No item " + one
	}
	return "Items " + many
}

// unserved returns the lanes whose items no relay sends. If none runs at all, those are the ones that the settings lack.
func unserved(f *Flow) (all []problem.Case) {
	for _, l := range f.Lanes {
		if l.Runs() || l.Muted || l.Since == nil || !f.Runs() && !l.Unknown() {
			continue
		}
		n := delivery.Unserved.New("Configure the lane. If its name is wrong, correct the `exporter` column that your "+
			"application writes.",
			"%s addressed to lane `%s`, which no relay runs.", openItems(l, "is", "are"), l.Lane).In(l.Lane)
		n.Since = l.Since
		n.By = l.Closes
		if l.Source != "" {
			n.Fix = fmt.Sprintf("The first item is from source `%s`. %s", l.Source, n.Fix)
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
	if s.Unstaged > 0 {
		all = append(all, delivery.Unstaged.New("The outbox's triggers didn't run for the insert. To repair that, run `weir mend`.",
			"%s never sent.", units.Agreeing(s.Unstaged, "row of the outbox has no delivery state, so it is",
				"rows of the outbox have no delivery state, so they are")))
	}
	if s.Orphaned > 0 {
		all = append(all, delivery.Orphaned.New("Find out who deletes rows of `weir.outbox`, and run `weir mend`. "+
			"Enqueue a deleted item again only if its destination never got it, and use its original `subject_ref`.",
			"%s deleted from the outbox. Only the delivery state is left, so weir has nothing to send.",
			units.Agreeing(s.Orphaned, "item was", "items were")))
	}
	if n := countDrift(f); n > 0 {
		all = append(all, delivery.CountsDrift.New("Find out who changes or deletes rows of `weir.deliveries`. "+
			"weir has corrected its counts, and this notice disappears after the next audit.",
			"weir's counts of items in each state were off by %s. Delivery and billing aren't affected.", units.Plural(n, "item")))
	}
	located := slices.ContainsFunc(s.Problems, func(p problem.Case) bool { return p.Is(unbilled.Drift) })
	if drifts := usageDrift(f) && !located; drifts || s.Unplaced != 0 {
		p := delivery.Unplaced.New("Run `weir usage status` and `weir usage audit` to see where they differ.",
			"The raw usage that weir has recorded differs from the sums that weir made from it, so a bill may be wrong.")
		if !drifts && s.Unplaced < 0 { // no row is left without a window
			p = p.As(problem.Warning)
		}
		all = append(all, p)
	}
	if len(s.Twice) > 0 {
		p := delivery.Resent.New("This notice disappears when the provider's sums agree with weir's. If `weir reconcile list` "+
			"shows that the provider has counted too much, correct the bill at the provider, unless somebody has done so. "+
			"Then acknowledge that hour.",
			"%s sent again when the provider may no longer have recognised the repeat, so the usage may be billed twice.",
			units.Agreeing(len(s.Twice), "item was", "items were"))
		p.Item = s.Twice[0]
		all = append(all, p)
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
		case n.Severity.Exceeds(all[i].Severity):
			all[i] = n
		}
	}
	for _, r := range f.Relays {
		if r.Report == nil {
			continue
		}
		if r.Report.Away != "" {
			add(delivery.OnACopy.New(r.Report.Away+".", "Relay `%s` sends nothing from this copy of the database.", r.Owner))
		}
		for _, t := range r.Report.Troubles {
			if t.Step != relay.StepPlace || !sendsElsewhere(r.Lanes[t.Lane]) { // announced has that
				add(failingStep(r.Owner, t, f.Now))
			}
		}
		if u := r.Report.Usage; u != nil && u.Error != "" {
			n := delivery.CountingFails.New("fix the cause of this error; the relay tries again by itself",
				"Relay `%s` can't count usage. The raw usage is kept, and is sent once counting works again.", r.Owner)
			n.Cause = u.Error
			add(n)
		}
	}
	return all
}

// failingStep describes a trouble of a relay. At first, it may be only a connection that was cut once.
func failingStep(owner string, t relay.Trouble, now time.Time) problem.Case {
	kind := delivery.StepFails(string(t.Step))
	if waitsBriefly(t, now) {
		return kind.New("The relay tries again by itself. If the lock lasts, this notice will name the session that holds it.",
			"No action needed: a database lock has kept relay `%s` from %s for a moment.",
			owner, t.Step.Work()).In(t.Lane).As(problem.Note)
	}
	n := kind.New(cmp.Or(t.Fix, "look up this error in Postgres's log, which has the statement that fails"),
		"Relay `%s` fails at %s.", owner, t.Step.Work()).In(t.Lane)
	n.Since = &t.Since
	n.Cause = t.Error
	if t.Blocks() {
		n.Text += " Items wait until that works again."
	}
	if !t.Lasts(now) && !n.Is(delivery.RowFails, delivery.SchemaFails, delivery.ClockFails) {
		return n.As(problem.Warning)
	}
	return n
}

// waitsBriefly reports whether a step has met a lock that may be one of seconds, as of a migration.
func waitsBriefly(t relay.Trouble, now time.Time) bool {
	const lockNotAvailable = "55P03"
	return t.Step != relay.StepRow && !t.Lasts(now) && t.SQLState == lockNotAvailable
}

func standstills(f *Flow) (all []problem.Case) {
	for _, l := range f.Lanes {
		switch {
		case l.HaltedBy != 0:
			p := delivery.Halted.New("The lane sends in strict order, so it continues only when that item is resolved. "+
				"Requeue, recover or abandon the item.",
				"Lane `%s` is blocked by item %d. %s.", l.Lane, l.HaltedBy, openItems(l, "waits", "wait")).In(l.Lane)
			p.Item = l.HaltedBy
			p.By = l.Closes
			all = append(all, p)
		case l.Paused != nil:
			all = append(all, pausedLane(f, l))
		case l.Delay != nil:
			all = append(all, l.Delay.Case)
		}
	}
	return all
}

// HarmlessPause begins the text of a pause that needs nobody. weir doctor leaves it out if it knows better.
const HarmlessPause = "No action needed: lane "

// pausedLane returns the problem of a lane whose breaker is open. A short outage needs nobody, and one that may soon
// page does.
func pausedLane(f *Flow, l *Lane) problem.Case {
	text := fmt.Sprintf("`%s` can't send, because %s. %s.", l.Lane, l.Cause(), openItems(l, "waits", "wait"))
	p := delivery.CantSend.New("Nothing is lost, and waiting items use up none of their attempts. weir tries again by itself",
		"Lane %s", text).In(l.Lane)
	p.Since = &l.Paused.Pause.Since
	if next := l.Paused.NextProbe; next != nil && next.Sub(f.Now) >= time.Second {
		p.Fix += " in " + units.Age(next.Sub(f.Now))
	}
	if d := l.CatchUp(); d > 0 {
		p.Fix += ". Once that works, the backlog takes at least " + units.Age(d) + " to clear"
	}
	p.Fix += "."
	lasted := f.Age(*p.Since)
	switch {
	case !l.MendsItself():
		p.By = l.Closes
		p.Fix = l.Mend() + ". " + p.Fix
	case lasted > longPause, l.Since != nil && (lasted > outageAfter || f.Age(*l.Since) > behindAfter):
		p = p.As(problem.Warning)
		if lasted > longPause {
			p = p.As(problem.Ticket)
		}
		p.By = l.Closes
		p.Fix = l.WhereToLook() + " " + p.Fix
	default:
		p = p.As(problem.Note)
		p.Text = HarmlessPause + text
	}
	if last := l.lastCall(); last.Cause != "" && p.Needy() {
		p.Cause = fmt.Sprintf("Item %d failed with %s", last.Item, last.Cause)
		if last.Item == 0 {
			p.Cause = "A test call failed with " + last.Cause
		}
	}
	return p
}

// polling returns why no relay reads the WAL, if one is about to. What keeps them from it for good is a trouble, and a
// relay reports by itself if it has polled for long.
func polling(f *Flow) []problem.Case {
	if lag := f.Lag(); lag > mostLag {
		return []problem.Case{delivery.SlotBehind.New(
			"Find out whether Postgres's walsender process is stuck, or slower than the application's writes.",
			"The relay is %s behind the WAL, so the item counts shown are out of date. Items are still sent.", units.Age(lag))}
	}
	if f.Leader() != nil || slices.ContainsFunc(reported(f), func(p problem.Case) bool { return p.Is(delivery.Polling) }) {
		return nil
	}
	for _, r := range f.Relays {
		stream := deref(r.Report).Stream
		why := map[replication.Mode]string{
			replication.Creating:   "weir is creating a replication slot, which waits for the oldest open transaction to end.",
			replication.Polling:    "weir can't use the WAL here: " + stream.Reason + ".",
			replication.Connecting: "weir keeps trying to open its replication connection. " + stream.Reason,
		}[stream.Mode]
		if why != "" {
			return []problem.Case{delivery.Polling.New("Polling is just as safe, and adds up to `relay.poll_interval` of delay. "+why,
				"No action needed: no relay reads the WAL. Items are found by polling.").As(problem.Note)}
		}
	}
	return nil
}
