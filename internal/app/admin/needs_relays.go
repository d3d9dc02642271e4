package admin

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// noRelayAfter is how long events may wait after the last relay has stopped in order. A scheduled weir run --once comes
// every five minutes.
const noRelayAfter = 2 * behindAfter

// noRelay returns the problem that no relay runs. That pages if the last one has died, or if events have waited too long.
// Before the first start, nobody is waiting for them.
func noRelay(f *Flow) []problem.Case {
	switch {
	case f.mutedRole != "":
		return []problem.Case{delivery.Muted.New(
			"Run `weir migrate roles` as the owner of weir's schema. The relays then continue by themselves. "+
				"`weir doctor` lists the missing privileges.",
			"Relays are connected, but their database role `%s` has lost privileges, so they can't report their status. "+
				"Nothing is lost.", f.mutedRole)}
	case f.Runs():
		return nil
	}
	n := delivery.NoRelay.New("Start `weir run`: it continues where it stopped.", "No relay runs. Nothing is lost; nothing is sent either.")
	if f.fellSilent() {
		n.Fix += " If that process is still running, it can't reach Postgres, and its log says why."
	}
	if f.Last != nil {
		n.Since = &f.Last.At
		n.Fix = fmt.Sprintf("The last relay was `%s`. %s", f.Last.Owner, n.Fix)
	}
	var overdue *time.Time
	for _, l := range f.Lanes {
		sendable := *l
		if l.AwaitsSums || l.Doubled { // those have problems of their own
			sendable.judgeByNext()
		}
		if f.behindAt(&sendable) != nil && !l.Unknown() {
			overdue = earliest(overdue, new(sendable.WaitingSince().Add(noRelayAfter)))
		}
	}
	switch {
	case f.lastDied():
	case f.Last == nil && f.Attended == nil, overdue == nil:
		n = n.As(problem.Note)
	case overdue.After(f.Now):
		n = n.As(problem.Warning)
		n.UrgentAt = overdue
	}
	return []problem.Case{n}
}

// lastDied reports whether the relay that has worked last didn't stop in order. weir run --once leaves no report, so
// only the time of attendance shows that one has run since.
func (f *Flow) lastDied() bool {
	if f.Last == nil || deref(f.Attended).Sub(f.Last.At) > home.PresentFor {
		return false
	}
	return slices.ContainsFunc(f.Relays, func(r monitor.Relay) bool { return r.Owner == f.Last.Owner }) ||
		slices.ContainsFunc(f.Dead, func(r monitor.DeadRelay) bool { return r.Owner == f.Last.Owner })
}

// announced returns what relays say about their lanes in weir.relays. Unlike a report, every relay writes that, even one
// that is embedded in another program.
func announced(f *Flow) (all []problem.Case) {
	type cause struct{ lane, why string }
	listed := map[cause]bool{}
	for _, r := range f.Relays {
		for name, l := range sorted.Map(r.Lanes) {
			waits := l.Waits
			c := cause{lane: name, why: waits}
			if r.Report != nil { // it is newer, and has the lane's troubles and its pause
				waits = r.Report.Lanes[name].OldItems
				c.why = "old items" // whichever request has failed
			}
			if r.Report != nil && f.stoppedByProvider(name) != nil { // its pause says why the sums can't be read either
				waits = ""
			}
			if waits != "" && !r.Silent && !listed[c] { // a silent relay can't take back what has been fixed since
				listed[c] = true
				all = append(all, delivery.OldItemsWait.New("Search that relay's log for the lane's name, and follow the hint there.",
					"Relay `%s` reports that lane `%s` %s.", r.Owner, name, waits).In(name))
			}
			if sendsElsewhere(l) {
				fix := "All relays must send a lane to the same destination, so correct the settings of the one that differs. " +
					"If the new destination is intended, stop the other relays: " + home.MoveAdvice(name)
				if l.Aside == home.NeedsName {
					fix = home.NameAdvice
				}
				all = append(all, delivery.OtherDestination.New(fix,
					"Relay `%s` sends nothing in lane `%s`: %s.", r.Owner, name, l.Aside).In(name))
			}
			if l.Elsewhere > 0 {
				p := delivery.SentElsewhere.New(sentElsewhereFix(l.ElsewhereItem, l.ElsewhereKind),
					"Another database sends items with the same identities (unique keys) as this one. "+
						"The provider already had %s of lane `%s` before relay `%s` sent them, and ignores such repeats.",
					units.Plural(l.Elsewhere, "item"), name, r.Owner).In(name)
				p.Item = l.ElsewhereItem
				all = append(all, p)
			}
		}
	}
	return all
}

// sendsElsewhere reports whether a relay stands aside since it has another destination for a lane. If it only can't read
// the account of its key, its lane is paused instead.
func sendsElsewhere(l home.Lane) bool { return l.Aside != "" && !keyaccount.IsUnread(l.Aside) }

// sentElsewhereFix is the advice on an item that the provider already had. The provider doesn't say from whom, so the
// cause is only known if weir has made the item's identity.
func sentElsewhereFix(item int64, kind string) string {
	const ending = " This notice stays until the relay that reports it is restarted."
	if kind == store.Kind {
		return fmt.Sprintf("weir made item %d from raw usage, so the other database counts the same tenant, and may be a copy "+
			"of this one. Let only one database bill that tenant, and give each configuration its own `home` setting.", item) + ending
	}
	fix := "If two databases use the same `subject_ref` for different events, only the first event is billed, so make " +
		"`subject_ref` unique across databases. If a relay runs on a copy of this database, stop that relay, or give each " +
		"configuration its own `home` setting."
	if item != 0 {
		fix = fmt.Sprintf("`weir show %d` shows one of these items: look for its `subject_ref` in your other databases. ", item) + fix
	}
	return fix + ending
}

// reported returns the problems in the relays' reports, each once.
func reported(f *Flow) []problem.Case {
	var all []problem.Case
	for _, r := range f.Relays {
		for _, p := range deref(r.Report).Problems {
			same := func(q problem.Case) bool {
				q.Since = p.Since
				return reflect.DeepEqual(q, p)
			}
			anotherStreams := p.Is(delivery.Polling) && f.Leader() != nil
			if !anotherStreams && !slices.ContainsFunc(all, same) {
				all = append(all, p)
			}
		}
	}
	return all
}

// deadRelays returns the relays that are missing while others do the work.
func deadRelays(f *Flow) (all []problem.Case) {
	if !f.Runs() {
		return nil
	}
	for _, r := range f.Dead {
		p := delivery.DeadRelay.New(
			"Start it again, or another in its place. If you mean to run fewer relays, restart one of the others.",
			"Relay `%s` has died or lost its database connection, and none has replaced it. The other relays keep sending.", r.Owner)
		p.Since = &r.SeenAt
		all = append(all, p)
	}
	return all
}

const (
	// mostRetained is how much WAL a slot may keep before that pages: half of the default replication.max_retained_wal.
	mostRetained = 4 << 30
	// mostLag is how far the stream may be behind. Items don't wait for it, so a batch job needs nobody.
	mostLag = 15 * time.Minute
)

// slotAtRisk asks the server, not the relays: a slot keeps most WAL when none of them runs.
func slotAtRisk(f *Flow) []problem.Case {
	n := delivery.SlotAtRisk.New("", "")
	switch s := deref(f.Slot); {
	case s.Lost:
		n.Text = fmt.Sprintf("The server has invalidated replication slot `%s`. No item is lost.", s.Name)
		n.Fix = "A running relay creates a new slot. "
		switch s.Invalidation {
		case "": // before Postgres 17
			n.Fix += "Raise `max_slot_wal_keep_size` if that was the cause."
		case "wal_removed":
			n.Fix += "The old one needed more WAL than `max_slot_wal_keep_size` allows."
		default:
			n.Fix += "The server's reason is `" + s.Invalidation + "`."
		}
	case s.WALStatus == "unreserved":
		n.Text = fmt.Sprintf("The server is about to invalidate slot `%s`. That would delay items, and lose none.", s.Name)
		n.Fix = "The relay that reads the slot is too far behind. Raise `max_slot_wal_keep_size`, if the disk has room."
	case s.RetainedBytes > mostRetained:
		n.Text = fmt.Sprintf("The server keeps %s of WAL for slot `%s`, which may fill its disk.", units.Bytes(s.RetainedBytes), s.Name)
		n.Fix = "The slot is being read, so look for long-running transactions that hold it back. `weir slot status` shows the slot."
	default:
		return nil
	}
	if f.Slot.RetainedBytes > mostRetained {
		n = n.As(problem.Page)
	}
	if !f.Slot.Lost && !f.Slot.Active {
		n.Fix = "Nobody reads the slot. Start a relay; if one runs, `weir doctor` says why it doesn't read."
	}
	return []problem.Case{n}
}
