package admin

import (
	"fmt"
	"slices"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/health"
)

// announced returns what relays say about their lanes in weir.relays. Unlike a report, every relay writes that, even one
// that is embedded in another program.
func announced(f *Flow) (all []health.Problem) {
	for _, r := range f.Relays {
		for name, l := range sorted.Map(r.Lanes) {
			waits := l.Waits
			if r.Report != nil { // it is newer, and has the lane's troubles and its pause
				waits = r.Report.Lanes[name].OldItems
			}
			if waits != "" {
				all = append(all, health.New("trouble.lane", health.Bad, "See the relay's log.",
					"`%s` reports that lane `%s` %s.", r.Owner, name, waits).In(name))
			}
			if l.Aside != "" {
				fix := "Correct the settings of the relay that is wrong. " +
					"If the new destination is intended, stop the other relays: " + home.MoveAdvice(name)
				all = append(all, health.New("trouble.destination", health.Bad, fix,
					"`%s` sends nothing in lane `%s`: %s.", r.Owner, name, l.Aside).In(name))
			}
			if l.Elsewhere > 0 {
				all = append(all, health.Problem{Code: "copy.identities", Level: health.Bad,
					Text: fmt.Sprintf("Another database sends items with the same identities: the provider already had %d items of lane `%s` before `%s` sent them.", l.Elsewhere, name, r.Owner),
					Fix: "If producers use one `subject_ref` for different items in two databases, only the first is billed: make it unique across them. " +
						"If a relay runs on a copy of this database, stop it, or give each configuration its own `home`."}.In(name))
			}
		}
	}
	return all
}

// reported returns the problems in the relays' reports, each once.
func reported(f *Flow) []health.Problem {
	var all []health.Problem
	for _, r := range f.Relays {
		for _, p := range deref(r.Report).Problems {
			same := func(q health.Problem) bool {
				q.Since = p.Since
				return q == p
			}
			if !slices.ContainsFunc(all, same) {
				all = append(all, p)
			}
		}
	}
	return all
}

// deadRelays returns the relays that are missing while others do the work.
func deadRelays(f *Flow) (all []health.Problem) {
	if !f.Runs() {
		return nil
	}
	for _, r := range f.Dead {
		p := health.New("stopped.one_relay", health.Warn,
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
func slotAtRisk(f *Flow) []health.Problem {
	n := health.Problem{Code: "slot.at_risk", Level: health.Warn}
	switch s := deref(f.Slot); {
	case s.Lost:
		n.Text, n.Fix = fmt.Sprintf("The server has invalidated slot `%s`. No item is lost.", s.Name), "A running relay creates a new slot. Raise `max_slot_wal_keep_size` if that was the cause."
	case s.WALStatus == "unreserved":
		n.Text = fmt.Sprintf("The server is about to invalidate slot `%s`. That would delay items, and lose none.", s.Name)
		n.Fix = "Check that a relay reads the slot, or raise `max_slot_wal_keep_size`."
	case s.RetainedBytes > mostRetained:
		n.Text = fmt.Sprintf("The server keeps %s of WAL for slot `%s`, which may fill its disk.", units.Bytes(s.RetainedBytes), s.Name)
		n.Fix = "Check that a relay reads the slot, and end transactions that have been open for long. `weir slot status` shows the slot."
	default:
		return nil
	}
	return []health.Problem{n}
}
