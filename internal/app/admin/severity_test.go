package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// alarms names the problems that raise an alert, with their severities.
func alarms(problems []problem.Case) string {
	var all []string
	for _, p := range problems {
		if p.Fails() {
			all = append(all, fmt.Sprint(p.Code, " ", p.Severity))
		}
	}
	return strings.Join(all, ", ")
}

// Each situation calls whom it should, once, and the headline says "now" exactly if that is a page.
func TestWhomASituationCalls(t *testing.T) {
	fails := func(step relay.Step) func(*situation) { return func(s *situation) { s.fails(step) } }
	waits := func(s *situation, d time.Duration) { s.lane.Since = s.ago(d) }
	resumed := func(ago time.Duration) func(*situation) {
		return func(s *situation) {
			s.onlyMessages()
			waits(s, time.Hour)
			s.flow.controls = map[string]control.Lane{"eu": {WokenAt: *s.ago(ago)}}
		}
	}
	for name, c := range map[string]struct {
		want    string
		arrange func(*situation)
	}{
		"an uncertain item":   {"reason.items page", func(s *situation) { s.queued(machine.Uncertain) }},
		"a rejected item":     {"reason.items ticket", func(s *situation) { s.queued(machine.Rejected) }},
		"a held message":      {"reason.items ticket", func(s *situation) { s.onlyMessages(); s.queued(machine.Quarantined) }},
		"commits hang":        {"trouble.commit page", fails(relay.StepCommit)},
		"an index is missing": {"trouble.schema page", fails(relay.StepSchema)},
		"a wrong clock":       {"trouble.clock page", func(s *situation) { s.fails(relay.StepClock); waits(s, time.Hour) }},
		"no stream":           {"trouble.stream ticket", fails(relay.StepStream)},
		"a copy":              {"trouble.copy page", func(s *situation) { s.report.Away = "it is a copy"; waits(s, time.Hour) }},
		"a row lacks a state": {"lost.unstaged page", func(s *situation) { s.safety.Unstaged = 1 }},
		"the trigger is off":  {"trouble.stage page, lost.unstaged ticket", func(s *situation) { s.safety.Unstaged = 1; s.fails(relay.StepStage) }},
		"a full disk": {"trouble.settle page, trouble.counting ticket", func(s *situation) {
			for _, step := range []relay.Step{relay.StepSweep, relay.StepCheckpoint, relay.StepSettle} {
				s.report.Troubles = append(s.report.Troubles, relay.Trouble{Step: step, Since: *s.ago(time.Hour), Error: "can't " + string(step)})
			}
			s.report.Usage = &count.Status{Error: "can't count"}
			waits(s, time.Hour)
		}},

		"a short outage":       {"", func(s *situation) { s.outage(schedule.Unreachable, 4*time.Minute) }},
		"a long outage":        {"delayed.cant_send page", func(s *situation) { s.outage(schedule.Unreachable, 7*time.Minute) }},
		"one without items":    {"delayed.cant_send ticket", func(s *situation) { s.outage(schedule.Unreachable, time.Hour); s.lane.Since = nil }},
		"a refused key":        {"delayed.cant_send page", func(s *situation) { s.outage(schedule.Unauthorized, time.Second) }},
		"a key fails briefly":  {"", func(s *situation) { s.keyFails(4 * time.Minute) }},
		"a key keeps failing":  {"delayed.failing page", func(s *situation) { s.keyFails(6 * time.Minute) }},
		"a backlog":            {"delayed.behind page", func(s *situation) { waits(s, 6*time.Minute) }},
		"rows wait in a table": {"delayed.behind page", func(s *situation) { s.lane.InTable = &outboxtable.TableLag{Since: *s.ago(time.Hour), Seconds: 3600} }},
		"a blocked lane":       {"halted.lane page", func(s *situation) { s.lane.HaltedBy = 7; waits(s, time.Hour) }},

		"a short pause":              {"", func(s *situation) { s.pause(4 * time.Minute) }},
		"usage waits in a pause":     {"paused.deadline page", func(s *situation) { s.pause(6 * time.Minute) }},
		"a long pause without usage": {"paused.operator ticket", func(s *situation) { s.pause(time.Hour); s.lane.Since = nil }},
		"messages rest":              {"", func(s *situation) { s.onlyMessages(); s.pause(time.Hour) }},
		"messages may be forgotten":  {"paused.operator ticket", func(s *situation) { s.onlyMessages(); s.pause(25 * time.Hour) }},
		"messages catch up":          {"", resumed(9 * time.Minute)},
		"messages haven't caught up": {"delayed.behind page", resumed(11 * time.Minute)},
		"before the first start":     {"", func(s *situation) { s.noRelay = true; waits(s, time.Hour) }},
		"between two scheduled runs": {"", func(s *situation) { s.stops(); waits(s, 6*time.Minute) }},
		"no scheduled run has come":  {"stopped.relays page", func(s *situation) { s.stops(); waits(s, 11*time.Minute) }},
		"the only relay has died":    {"stopped.relays page", (*situation).dies},
		"a run after one was killed": {"", func(s *situation) { s.dies(); s.flow.Attended = &s.flow.Now }},
		"one of two relays has died": {"stopped.one_relay ticket", func(s *situation) { s.flow.Dead = []monitor.DeadRelay{{}} }},
		"the relay may have died":    {"delayed.no_relay page", func(s *situation) { s.gone = true }},
		"the slot is lost":           {"slot.at_risk ticket", func(s *situation) { s.flow.Slot = &Slot{Lost: true} }},
		"the slot may fill the disk": {"slot.at_risk page", func(s *situation) { s.flow.Slot = &Slot{RetainedBytes: 5 << 30} }},
		"the stream is far behind":   {"slot.behind ticket", func(s *situation) { s.report.Stream = monitor.Stream{Mode: replication.Streaming, LagSeconds: 1000} }},
		"the counts were wrong":      {"counts.drift ticket", func(s *situation) { s.report.Stream = monitor.Stream{Mode: replication.Streaming, Drift: 1} }},
		"no relay has read for long": {"polling.stream ticket", func(s *situation) { s.report.Problems = []problem.Case{delivery.Polling.New("", "")} }},
		"another relay reads the WAL": {"", func(s *situation) {
			s.report.Problems = []problem.Case{delivery.Polling.New("", "")}
			s.report.Stream.Mode = replication.Streaming
		}},
	} {
		o := overviewOf(c.arrange)
		now := strings.HasSuffix(o.Title, " now.")
		calm := strings.Contains(o.Title, "Nothing")
		if got := alarms(o.Needs); got != c.want || now != strings.Contains(c.want, "page") || calm != (c.want == "") {
			t.Errorf("%s: got %q under %q, want %q", name, got, o.Title, c.want)
		}
	}
}

func TestEachStepHasAKind(t *testing.T) {
	for _, step := range relay.Steps {
		trouble := relay.Trouble{Step: step}
		if k := delivery.StepFails(string(step)); k.Title == k.Code || trouble.Blocks() && k.Severity != problem.Page {
			t.Errorf("step %s has the kind %+v", step, k)
		}
	}
}

// A database that answers may still refuse the overview, or the relay's report.
func TestRelayAlertsWithoutTheOverview(t *testing.T) {
	unread := problem.Failed.New("", "weir's state can't be checked")
	noReport := delivery.NoRelay.New("", "No relay runs.")
	blocked := relay.Status{Troubles: []relay.Trouble{{Step: relay.StepLook, Since: time.Now().Add(-time.Minute)}}}
	behind := relay.Status{Lanes: []relay.LaneStatus{{Name: "eu", OldestSeconds: new(400.0)}}}
	queued := relay.Status{Lanes: []relay.LaneStatus{{Attention: map[machine.State]int64{machine.Rejected: 1, machine.Uncertain: 1}}}}
	for name, c := range map[string]struct {
		known    []problem.Case
		status   relay.Status
		outdated bool
		want     string
	}{
		"reads are refused":        {[]problem.Case{unread}, blocked, true, "trouble.look page"},
		"writes are refused":       {[]problem.Case{noReport}, blocked, false, "trouble.look page"},
		"a connection was cut":     {nil, relay.Status{Troubles: []relay.Trouble{{Step: relay.StepLook, Since: time.Now()}}}, false, ""},
		"behind":                   {[]problem.Case{unread}, behind, true, "unchecked.failed ticket, delayed.behind page"},
		"behind for a known cause": {[]problem.Case{delivery.Failing.New("", "").In("eu")}, behind, true, "delayed.failing page"},
		"the overview knows best":  {nil, behind, false, ""},
		"an uncertain item":        {nil, queued, true, "reason.items page"},
	} {
		if got := alarms(WithOwn(c.known, c.status, c.outdated)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestNoLaneHasZeroItemsWaiting(t *testing.T) {
	for want, since := range map[string]*time.Time{"No item waits": nil, "Items wait": new(time.Now())} {
		l := &Lane{Since: since, Waiting: new(int64(0))}
		if got := openItems(l, "waits", "wait"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
