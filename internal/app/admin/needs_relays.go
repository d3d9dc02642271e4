package admin

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/count/store"
)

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
				all = append(all, problem.New("trouble.lane", problem.Bad, "Search that relay's log for the lane's name, and follow the hint there.",
					"`%s` reports that lane `%s` %s.", r.Owner, name, waits).In(name))
			}
			if sendsElsewhere(l) {
				fix := "Correct the settings of the relay that is wrong. " +
					"If the new destination is intended, stop the other relays: " + home.MoveAdvice(name)
				if l.Aside == home.NeedsName {
					fix = home.NameAdvice
				}
				all = append(all, problem.New("trouble.destination", problem.Bad, fix,
					"`%s` sends nothing in lane `%s`: %s.", r.Owner, name, l.Aside).In(name))
			}
			if l.Elsewhere > 0 {
				all = append(all, problem.Case{Code: "copy.identities", Level: problem.Bad,
					Text: fmt.Sprintf("Another database sends items with the same identities: the provider already had %d items of lane `%s` before `%s` sent them.", l.Elsewhere, name, r.Owner),
					Item: l.ElsewhereItem,
					Fix:  sentElsewhereFix(l.ElsewhereItem, l.ElsewhereKind)}.In(name))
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
		return fmt.Sprintf("weir has made item %d from raw usage, so the other database counts the same tenant, as a copy does. "+
			"Let only one of them bill it, and give each configuration its own `home`.", item) + ending
	}
	fix := "If producers use one `subject_ref` for different items in two databases, only the first is billed: make it unique across them. " +
		"If a relay runs on a copy of this database, stop it, or give each configuration its own `home`."
	if item != 0 {
		fix = fmt.Sprintf("`weir show %d` shows one of them: look for its `subject_ref` in your other databases. ", item) + fix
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
			if !slices.ContainsFunc(all, same) {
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
		p := problem.New("stopped.one_relay", problem.Warn,
			"Start it again, or another in its place. If you mean to run fewer relays, restart one of the others.",
			"Relay `%s` has died or lost the database, and none has replaced it. The others go on.", r.Owner)
		p.Since = &r.SeenAt
		all = append(all, p)
	}
	return all
}

// mostRetained is how much WAL a slot may keep before that needs a person, as in the alert WeirSlotRetainsLog.
const mostRetained = 4 << 30

// slotAtRisk asks the server, not the relays: a slot keeps most WAL when none of them runs.
func slotAtRisk(f *Flow) []problem.Case {
	n := problem.Case{Code: "slot.at_risk", Level: problem.Warn}
	switch s := deref(f.Slot); {
	case s.Lost:
		n.Text = fmt.Sprintf("The server has invalidated slot `%s`. No item is lost.", s.Name)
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
		n.Fix = "Its reader is behind. Raise `max_slot_wal_keep_size`, if the disk has room."
	case s.RetainedBytes > mostRetained:
		n.Text = fmt.Sprintf("The server keeps %s of WAL for slot `%s`, which may fill its disk.", units.Bytes(s.RetainedBytes), s.Name)
		n.Fix = "The slot has a reader. Look for transactions that have been open for long. `weir slot status` shows the slot."
	default:
		return nil
	}
	if !f.Slot.Lost && !f.Slot.Active {
		n.Fix = "Nobody reads the slot. Start a relay; if one runs, `weir doctor` says why it doesn't read."
	}
	return []problem.Case{n}
}
