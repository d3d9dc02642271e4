package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// What only a relay knows reaches its report, and leaves it again without a person. What passes in a moment, or has a
// reported cause, doesn't.
func TestSymptomsLastAndFade(t *testing.T) {
	db := pgtest.Migrated(t)
	stuck := func(s *relay.Status) { s.Lanes[0].Ready = 1 }
	recreated := func(reason string) func(*relay.Status) {
		return func(s *relay.Status) { s.Stream.Recreations = map[string]int64{reason: 1} }
	}
	for i, c := range []struct {
		kind         *problem.Kind // nil: nothing is reported
		lane, reason string
		severity     problem.Severity
		after, fades time.Duration
		set          func(*relay.Status)
	}{
		{delivery.Stalled, "stripe", "", problem.Page, 10 * time.Second, 0, stuck},
		{nil, "", "", problem.Note, 0, 0, func(s *relay.Status) { stuck(s); s.Troubles = []relay.Trouble{{Step: relay.StepLook}} }},
		{nil, "", "", problem.Note, 0, 0, func(s *relay.Status) { stuck(s); s.Lanes[0].Paused = "unreachable" }},
		{delivery.StaleOutcomes, "stripe", "", problem.Warning, 0, 4 * time.Minute, func(s *relay.Status) { s.Lanes[0].Activity.Stale = 3 }},
		{problem.SlotRecreated, "", "slot_lost", problem.Ticket, 0, 20 * time.Minute, recreated(replication.ReasonLost)},
		{problem.SlotRecreated, "", "slot_missing", problem.Warning, 0, 4 * time.Minute, recreated(replication.ReasonMissing)},
		{delivery.Polling, "", "", problem.Ticket, 5 * time.Minute, 0, func(s *relay.Status) { s.Stream.Mode = replication.Creating }},
		{problem.SlotRecreated, "", "other_timeline", problem.Note, 0, 4 * time.Minute, recreated(replication.ReasonTimeline)},
		{problem.SlotGivenUp, "", "too much", problem.Warning, 10 * time.Second, 0, func(s *relay.Status) { s.Stream.Mode, s.Stream.Reason = replication.Stopped, "too much" }},
		{delivery.SlotUnsaved, "", "", problem.Ticket, 10 * time.Second, 0, func(s *relay.Status) { s.Checkpoint = &checkpoint.Checkpoint{LSN: 33 << 20} }},
		{nil, "", "", problem.Note, 0, 0, func(s *relay.Status) { s.Checkpoint = &checkpoint.Checkpoint{LSN: 16 << 20} }},
	} {
		r, began := &Recorder{DB: relaytest.Pool(t, db), Redact: strings.Clone}, time.Unix(1e9, 0)
		at := func(d time.Duration, set func(*relay.Status)) *sample {
			s := &sample{at: began.Add(d), Owner: "a", Stream: &replication.Status{Mode: replication.Streaming}, Lanes: []relay.LaneStatus{{Name: "stripe"}}}
			set(&s.Status)
			return s
		}
		wanted := func(p problem.Case) bool {
			return p.Is(c.kind) && p.Severity == c.severity && p.Lane == c.lane && strings.Contains(p.Text, c.reason)
		}
		var told string
		check := func(s *sample, reported bool) {
			t.Helper()
			r.take(s)
			if got := r.report.Problems; reported != (len(got) > 0) || reported && (len(got) > 1 || !wanted(got[0])) {
				t.Errorf("case %d after %v: want it reported: %t, got %+v", i, s.at.Sub(began), reported, got)
			} else if reported {
				told = got[0].Text
			}
		}
		r.begin(at(0, c.set))
		check(at(0, c.set), c.kind != nil && c.after == 0)
		check(at(max(c.after, c.fades, time.Minute), c.set), c.kind != nil)
		if c.fades > 0 { // the count stays
			check(at(c.fades+time.Second, c.set), false)
		} else {
			check(at(max(c.after, time.Minute)+time.Second, func(*relay.Status) {}), false)
			check(at(time.Hour, c.set), false)
		}
		if err := r.write(t.Context(), at(time.Hour, c.set), time.Hour); err != nil {
			t.Fatal(err)
		}
		var events int
		err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.events WHERE strpos(text, $1) > 0`, told).Scan(&events)
		if c.kind != nil && events != 1 || err != nil {
			t.Errorf("%q: want one event, got %d, %v", told, events, err)
		}
	}
}

// Late outcomes are harmless once, as after a pause of the host. If they keep coming, the lease is too short.
func TestLateOutcomesThatKeepComingAreATicket(t *testing.T) {
	began := time.Unix(1e9, 0)
	m := episodes{}
	late := []symptom{{Case: delivery.StaleOutcomes.New("", "late"), fades: noticeFor}}
	for i, want := range []problem.Severity{problem.Warning, problem.Warning, problem.Ticket} {
		if got, _ := m.follow(began.Add(time.Duration(i)*3*time.Minute), late); len(got) != 1 || got[0].Severity != want {
			t.Errorf("after %d minutes: got %+v, want a %s", 3*i, got, want)
		}
	}
}
