package admin

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/relay"
)

func TestItemsThatWaitNeedAPerson(t *testing.T) {
	now := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		age, idle                       time.Duration
		keys                            int
		othersPass, gone, paused, needs bool
		standstill                      string
	}{
		"flows":              {age: time.Second},
		"a hiccup":           {age: time.Second, keys: 4, standstill: "failing for 4 ordering keys"},
		"some fail":          {age: 2 * time.Minute, keys: 4, othersPass: true, standstill: "failing for 4 ordering keys"},
		"all fail":           {age: 2 * time.Minute, keys: 4, needs: true, standstill: "every send fails"},
		"only they are left": {age: 3 * time.Minute, idle: 2 * time.Minute, keys: 4, othersPass: true, needs: true, standstill: "failing for 4 ordering keys"},
		"one is stuck":       {age: 6 * time.Minute, keys: 1, othersPass: true, needs: true, standstill: "failing for 1 ordering key"},
		"old":                {age: 6 * time.Minute, needs: true, standstill: "behind"},
		"killed":             {age: time.Second, gone: true, needs: true, standstill: "its relay may have died"},
		"an outage":          {age: 6 * time.Minute, paused: true, needs: true, standstill: "can't send: unreachable"},
		"a pause":            {age: 30 * time.Second, paused: true, standstill: "can't send: unreachable"},
		"a long pause":       {age: 2 * time.Hour, paused: true, needs: true, standstill: "can't send: unreachable"},
	} {
		since := now.Add(-c.age)
		report := monitor.LaneReport{Isolated: c.keys, Longest: []schedule.Isolated{{Since: since}}}
		if c.othersPass {
			report.LastSuccess = new(now.Add(-c.idle))
		}
		if c.paused {
			report.Paused, report.Pause = schedule.Unreachable, &relay.Pause{Since: since}
		}
		f, l := &Flow{Now: now}, &Lane{Lane: "eu", Since: &since}
		f.Relays = []monitor.Relay{{Gone: c.gone, Report: &monitor.Report{Lanes: map[string]monitor.LaneReport{"eu": report}}}}
		l.join(&f.Relays[0])
		f.add(l)
		title := (&Overview{Flow: f, Needs: standstills(f)}).Needed()
		if l.Standstill() != c.standstill || (title != "Nothing needs you.") != c.needs {
			t.Errorf("%s: got %q, %q", name, l.Standstill(), title)
		}
	}
}
