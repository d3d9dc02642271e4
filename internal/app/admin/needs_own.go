package admin

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// WithOwn adds to the problems of an overview those that a relay's status shows, for its alerts: a database that refuses
// the relay's statements may refuse its report and the overview too. The overview judges lanes better, so their status
// counts only if it is outdated.
func WithOwn(known []problem.Case, s relay.Status, outdated bool) []problem.Case {
	self := monitor.Relay{Report: &monitor.Report{Troubles: s.Troubles}}
	if s.Home.Away {
		self.Report.Away = s.Home.String()
	}
	own := troubles(&Flow{Now: time.Now(), Relays: []monitor.Relay{self}})
	if outdated {
		own = append(own, laneAlarms(s)...)
	}
	all := slices.Clone(known)
	for _, p := range own {
		elsewhere := func(k problem.Case) bool {
			return p.Is(delivery.PlaceFails) && k.Is(delivery.OtherDestination) && k.Lane == p.Lane
		}
		same := func(k problem.Case) bool { return k.Code == p.Code && (k.Lane == p.Lane || k.Lane == "") }
		switch i := slices.IndexFunc(all, same); {
		case !p.Fails() || slices.ContainsFunc(known, elsewhere):
		case i < 0:
			all = append(all, p)
		case p.Severity.Exceeds(all[i].Severity):
			all[i] = p
		}
	}
	pageOnce(all)
	return all
}

// laneAlarms returns what needs a person by a relay's status alone. The cases have only their kinds' titles.
func laneAlarms(s relay.Status) (all []problem.Case) {
	add := func(k *problem.Kind, lane string, holds bool) {
		if holds {
			all = append(all, k.New("", "%s", k.Title).In(lane))
		}
	}
	add(delivery.Unstaged, "", s.Halves.Unstaged > 0)
	add(delivery.Orphaned, "", s.Halves.Orphaned > 0)
	for _, lane := range s.Unserved {
		add(delivery.Unserved, lane, true)
	}
	for _, l := range s.Lanes {
		rests := l.Paused == control.Paused && !l.Bills
		add(delivery.Halted, l.Name, l.HaltedBy != 0)
		add(delivery.CantSend, l.Name, l.Paused == schedule.Unauthorized)
		add(delivery.SentElsewhere, l.Name, l.Elsewhere > 0)
		add(delivery.Behind, l.Name, deref(l.OldestSeconds) > behindAfter.Seconds() && !rests)
		add(delivery.Queued, "", l.Attention[machine.Rejected]+l.Attention[machine.Quarantined] > 0)
		if l.Attention[machine.Uncertain] > 0 {
			all = append(all, delivery.Queued.New("", "Items are uncertain").As(problem.Page))
		}
	}
	return all
}
