package admin

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/relay"
)

// Whoever works through the list from the top meets the earliest deadline first.
func TestNeedsAreOrderedByDeadline(t *testing.T) {
	now := time.Unix(1e9, 0)
	f := &Flow{Now: now}
	s := &monitor.Safety{
		Deadlines: []monitor.Deadline{{Closes: now.Add(24 * time.Hour)}},
		Held: []count.HeldUsage{
			{Reason: "no_customer", Closes: now.Add(48 * time.Hour)},
			{Reason: "unknown_meter", Closes: now.Add(time.Hour)},
		},
	}
	var kinds []string
	for _, n := range needsOf(f, s, &Waiting{Groups: []Group{{}}}, nil) {
		kinds = append(kinds, n.Family())
	}
	if want := []string{"held", "reason", "held", "stopped"}; !slices.Equal(kinds, want) {
		t.Errorf("got %v, want %v", kinds, want)
	}
}

func TestNeedsWithoutADeadline(t *testing.T) {
	by := new(time.Unix(1e9, 0))
	want := []problem.Case{
		{Code: "lost", Severity: problem.Ticket},
		{Code: "reason", Severity: problem.Ticket, By: by},
		{Code: "stale", Severity: problem.Warning},
		{Code: "delayed", Severity: problem.Note, By: by},
	}
	got := slices.Clone(want)
	slices.Reverse(got)
	if slices.SortFunc(got, byUrgency); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A connection that was cut once is shown, but only a step that goes on failing fails weir doctor.
func TestOnlyLastingTroublesFail(t *testing.T) {
	now := time.Unix(1e9, 0)
	for age, fails := range map[time.Duration]bool{2 * time.Second: false, time.Minute: true} {
		report := &monitor.Report{Troubles: []relay.Trouble{{Step: relay.StepSweep, Since: now.Add(-age)}}}
		found := troubles(&Flow{Now: now, Relays: []monitor.Relay{{Report: report}}})
		if len(found) != 1 || found[0].Fails() != fails {
			t.Errorf("after %v: %+v", age, found)
		}
	}
}

// The problems of a slot show although no relay runs.
func TestSlotAtRisk(t *testing.T) {
	for _, c := range []struct {
		slot     Slot
		severity problem.Severity
		says     string
	}{
		{Slot{RetainedBytes: 5 << 30}, problem.Page, "5.0 GiB"},
		{Slot{WALStatus: "unreserved"}, problem.Ticket, "about to"},
		{Slot{WALStatus: "lost", Lost: true}, problem.Ticket, "invalidated"},
	} {
		got := needsOf(&Flow{Slot: &c.slot}, &monitor.Safety{}, &Waiting{}, nil)
		if len(got) != 2 || !got[0].Is(delivery.SlotAtRisk) || got[0].Severity != c.severity || !strings.Contains(got[0].Text, c.says) {
			t.Errorf("want a %s with %q, got %+v", c.severity, c.says, got)
		}
	}
	if got := slotAtRisk(&Flow{Slot: &Slot{RetainedBytes: mostRetained}}); got != nil {
		t.Errorf("got %+v", got)
	}
}

func TestDriftIsOneProblem(t *testing.T) {
	f := &Flow{Relays: []monitor.Relay{{Report: &monitor.Report{Usage: &count.Status{Drift: true}}}}}
	if got := losses(f, &monitor.Safety{}); len(got) != 1 {
		t.Errorf("before an inspection: got %v", got)
	}
	if got := losses(f, &monitor.Safety{Problems: []problem.Case{{Code: "usage.drift"}}}); got != nil {
		t.Errorf("beside the inspection's problem: got %v", got)
	}
}

func TestAdviceLeavesOutOtherCauses(t *testing.T) {
	slot := func(s Slot) string { return slotAtRisk(&Flow{Slot: &s})[0].Fix }
	for _, c := range []struct{ fix, has, lacks string }{
		{fix: sentElsewhereFix(7, store.Kind), has: "item 7", lacks: "subject_ref"},
		{fix: sentElsewhereFix(7, "order"), has: "weir show 7", lacks: "raw usage"},
		{fix: sentElsewhereFix(0, ""), has: "subject_ref", lacks: "weir show"},
		{fix: slot(Slot{WALStatus: "unreserved"}), has: "weir doctor", lacks: "max_slot_wal_keep_size"},
		{fix: slot(Slot{WALStatus: "unreserved", Active: true}), has: "max_slot_wal_keep_size", lacks: "weir doctor"},
		{fix: slot(Slot{Lost: true, Invalidation: "idle_timeout"}), has: "idle_timeout", lacks: "max_slot_wal_keep_size"},
	} {
		if !strings.Contains(c.fix, c.has) || strings.Contains(c.fix, c.lacks) {
			t.Errorf("want %q without %q, got %q", c.has, c.lacks, c.fix)
		}
	}
}

func TestSilentRelaysLastErrorIsNoProblem(t *testing.T) {
	said := home.Relay{Lanes: map[string]home.Lane{"stripe": {Waits: "can't send: permission denied"}}}
	for silent, want := range map[bool]int{false: 1, true: 0} {
		f := &Flow{Relays: []monitor.Relay{{Relay: said, Silent: silent}}}
		if got := announced(f); len(got) != want {
			t.Errorf("silent is %t: got %+v", silent, got)
		}
	}
}

// Two relays that meet one cause rarely get the very same error.
func TestTwoRelaysListOneCauseOnce(t *testing.T) {
	now := time.Unix(1e9, 0)
	relayWith := func(owner, failure string, age time.Duration) monitor.Relay {
		r := monitor.Relay{Report: &monitor.Report{
			Troubles: []relay.Trouble{{Lane: "eu", Step: relay.StepSweep, Since: now.Add(-age), Error: failure}},
			Lanes:    map[string]monitor.LaneReport{"eu": {OldItems: "has old items: " + failure}},
		},
			Owner: owner,
			Lanes: map[string]home.Lane{"eu": {}}}
		return r
	}
	relays := []monitor.Relay{relayWith("a", "shutting down", time.Second), relayWith("b", "refused", time.Minute)}
	f := &Flow{Now: now, Relays: relays}
	if found := troubles(f); len(found) != 1 || !found[0].Fails() {
		t.Errorf("want only the failure that lasts, got %+v", found)
	}
	if found := announced(f); len(found) != 1 {
		t.Errorf("want the old items once, got %+v", found)
	}

	relays[0].Report.Troubles[0].Step = relay.StepSettle
	if found := troubles(f); len(found) != 2 {
		t.Errorf("want both steps, got %+v", found)
	}
}
