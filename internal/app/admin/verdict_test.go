package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// situation is a database with one relay, which runs one lane to Stripe.
type situation struct {
	flow   Flow
	lane   Lane
	report monitor.Report
	sends  monitor.LaneReport
	safety monitor.Safety
	queue  Waiting

	noRelay, gone bool
}

func (s *situation) ago(d time.Duration) *time.Time { return new(s.flow.Now.Add(-d)) }

func (s *situation) outage(reason string, d time.Duration) {
	s.lane.Since = s.ago(d)
	s.sends.Paused = reason
	s.sends.Pause = &relay.Pause{Since: *s.ago(d)}
}

func (s *situation) hang(d time.Duration) {
	s.lane.Since = s.ago(d)
	s.sends.LastSuccess = s.ago(d + time.Second)
	s.sends.Unanswered = *s.ago(d)
}

// keyFails has one key fail, while the others' items go out.
func (s *situation) keyFails(d time.Duration) {
	s.lane.Since = s.ago(d)
	s.sends.Isolated = 1
	s.sends.Longest = []schedule.Isolated{{Since: *s.ago(d)}}
	s.sends.LastSuccess = s.ago(0)
}

func (s *situation) pause(d time.Duration) {
	s.lane.Since = s.ago(d)
	s.lane.PausedBy = &OperatorPause{Actor: "ann", Since: *s.ago(d)}
}

func (s *situation) usageWaits(d time.Duration) {
	s.lane.InUsage = &count.UsageLag{Since: *s.ago(d), Seconds: d.Seconds()}
}

func (s *situation) queued(state machine.State) {
	s.queue = Waiting{Items: 1, Groups: []Group{{State: state, Items: 1, Lanes: []string{"eu"}}}}
	s.safety.Deadlines = []monitor.Deadline{{State: state, Closes: *s.ago(-29 * 24 * time.Hour)}}
}

func (s *situation) fails(step relay.Step) {
	s.report.Troubles = []relay.Trouble{{Step: step, Since: *s.ago(2 * time.Minute)}}
}

// stops has the only relay end in order, and dies without a word.
func (s *situation) stops() {
	s.noRelay = true
	s.flow.Attended = s.ago(time.Minute)
}

func (s *situation) dies() {
	s.stops()
	s.flow.Dead = []monitor.DeadRelay{{Owner: "a"}}
	s.flow.Last = &monitor.LastRelay{Owner: "a", At: *s.ago(3 * time.Minute)}
	s.flow.Attended = &s.flow.Last.At
}

func (s *situation) onlyMessages() {
	s.flow.types = laneTypes{"eu": {Types: []string{"webhook"}}}
	s.lane.OnlyMessages = true
}

func overviewOf(arrange func(*situation)) *Overview {
	s := &situation{}
	s.flow.Now = time.Unix(1e9, 0)
	s.lane.Lane = "eu"
	s.lane.Configured = true
	arrange(s)
	if !s.noRelay {
		s.report.Lanes = map[string]monitor.LaneReport{"eu": s.sends}
		r := monitor.Relay{Report: &s.report, Gone: s.gone,
			Lanes: map[string]home.Lane{"eu": {Type: "stripe"}}}
		s.flow.Relays = []monitor.Relay{r}
		s.lane.join(&r)
	}
	s.flow.add(&s.lane)
	o := &Overview{Flow: &s.flow, Safety: &s.safety, Queue: &s.queue}
	o.Needs = needsOf(&s.flow, &s.safety, &s.queue, nil)
	o.Retitle()
	return o
}

func TestFirstLineSaysWhetherUsageFlows(t *testing.T) {
	const now = " One thing needs you now."
	for want, arrange := range map[string]func(*situation){
		"Usage flows. Nothing needs you.": func(s *situation) { s.lane.Since = s.ago(time.Second) },
		"Usage hasn't flowed for 1m10s: Stripe doesn't answer, and weir keeps trying. " +
			"Nothing needs you yet: act only if this lasts another 3m50s.": func(s *situation) {
			s.outage(schedule.Unreachable, 70*time.Second)
		},
		"Usage hasn't flowed for 8m: Stripe doesn't answer, and weir keeps trying." + now: func(s *situation) {
			s.outage(schedule.Unreachable, 8*time.Minute)
		},
		"Usage hasn't flowed for 8m: Stripe answers with HTTP 500, and weir keeps trying." + now: func(s *situation) {
			s.outage(schedule.Unreachable, 8*time.Minute)
			s.sends.Pause.Causes = []relay.FailedCall{{Cause: "http_500: HTTP 500 req_1: An unknown error occurred"}}
		},
		"Usage hasn't flowed for 9m: Stripe doesn't answer, and weir keeps trying." + now: func(s *situation) {
			s.outage(schedule.Unreachable, 9*time.Minute)
			s.sends.Pause.Causes = []relay.FailedCall{{Cause: "http_500: HTTP 500 req_1: An unknown error occurred"}}
			s.sends.Pause.Latest = []relay.FailedCall{{Cause: "timeout: context deadline exceeded"}}
		},
		"Usage hasn't flowed for 5s: Stripe refuses weir's credentials." + now: func(s *situation) {
			s.outage(schedule.Unauthorized, 5*time.Second)
		},
		"Usage flows, but up to 20s late: Stripe asks for fewer calls. Nothing needs you.": func(s *situation) {
			s.outage(schedule.RateLimited, 20*time.Second)
			s.sends.LastSuccess = s.ago(3 * time.Second)
		},
		"Usage hasn't flowed for 20s: Stripe asks for fewer calls. Nothing needs you.": func(s *situation) {
			s.outage(schedule.RateLimited, 20*time.Second)
		},
		"Usage hasn't flowed for 12s: Stripe answers no call, and weir keeps trying. Nothing needs you.": func(s *situation) {
			s.hang(12 * time.Second)
		},
		"Usage hasn't flowed for 2m: Stripe answers no call, and weir keeps trying. " +
			"Nothing needs you yet: act only if this lasts another 3m.": func(s *situation) { s.hang(2 * time.Minute) },
		"Usage flows, but up to 40s late. Nothing needs you.": func(s *situation) { // by a relay whose clock is behind
			s.lane.Since = s.ago(40 * time.Second)
			s.sends.LastSuccess = s.ago(30 * time.Second)
			s.sends.Sent = 5
		},
		"Some usage hasn't flowed for 2m: sends fail for 1 customer. Nothing needs you.": func(s *situation) {
			s.lane.Since = s.ago(2 * time.Minute)
			s.sends.Isolated = 1
			s.sends.Longest = []schedule.Isolated{{Since: *s.lane.Since}}
			s.sends.LastSuccess = s.ago(time.Minute)
		},
		"Usage hasn't flowed for 30s: sends fail with api_error, and weir keeps trying. Nothing needs you.": func(s *situation) {
			s.lane.Since = s.ago(30 * time.Second)
			s.sends.Isolated = 2
			s.sends.Longest = []schedule.Isolated{{Since: *s.lane.Since, Code: "api_error"}}
		},
		"Usage flows, but up to 6m late: sends fail for 1 customer." + now: func(s *situation) {
			s.lane.Since = s.ago(6 * time.Minute)
			s.sends.Isolated = 1
			s.sends.Longest = []schedule.Isolated{{Since: *s.lane.Since}}
			s.sends.LastSuccess = s.ago(time.Second)
		},
		"Usage hasn't flowed for 3m: no relay runs." + now: func(s *situation) {
			s.dies()
			s.usageWaits(3 * time.Minute)
		},
		"Usage doesn't flow: no relay runs. Nothing else needs you.": (*situation).stops,
		"Usage hasn't flowed for 6m: no relay runs. Nothing needs you yet: act only if this lasts another 4m.": func(s *situation) {
			s.stops()
			s.lane.Since = s.ago(6 * time.Minute)
		},
		"Usage doesn't flow: the relay may have died." + now: func(s *situation) { s.gone = true },
		"Usage hasn't flowed for 2m: weir fails to add up raw usage." + now: func(s *situation) {
			s.report.Usage = &count.Status{Error: "permission denied", CountedAt: *s.ago(2 * time.Minute)}
		},
		"Usage flows, but up to 40s late: the old snapshot of process 7 slows down aggregation. Nothing needs you.": func(s *situation) {
			s.report.Usage = &count.Status{SlowedBy: "process 7"}
			s.usageWaits(40 * time.Second)
			s.sends.LastSuccess = s.ago(3 * time.Second)
		},
		"Usage hasn't flowed for 6m: raw usage waits to be added up for sending." + now: func(s *situation) { s.usageWaits(6 * time.Minute) },
		"Usage hasn't flowed for 2d: old items wait, since the key may not read the provider's sums." +
			" Two things need you, 1 of them now.": func(s *situation) {
			s.lane.Since = s.ago(48 * time.Hour)
			s.sends.OldItems = "has old items that wait: " + reconcile.ErrDenied.Error() + ": HTTP 403"
		},
		"Usage hasn't flowed for 2d: old items wait, since the provider's sums can't be read." +
			" Two things need you, 1 of them now.": func(s *situation) {
			s.lane.Since = s.ago(48 * time.Hour)
			s.sends.OldItems = "has old items that wait: HTTP 503"
		},
		"Usage flows. One thing needs you, but it can wait for working hours.": func(s *situation) {
			s.queued(machine.Quarantined)
		},
		"Usage flows. One thing needs you within 40m.": func(s *situation) {
			s.queued(machine.Quarantined)
			s.safety.Deadlines[0].Closes = *s.ago(-40 * time.Minute)
		},
		"Usage hasn't flowed for 1m: ann has paused the lane. " +
			"Nothing needs you yet: act only if this lasts another 4m.": func(s *situation) { s.pause(time.Minute) },
		"Usage hasn't flowed for 11m: ann has paused the lane." + now: func(s *situation) { s.pause(11 * time.Minute) },
		"Events haven't flowed for 2h: ann has paused the lane. Nothing else needs you.": func(s *situation) {
			s.onlyMessages()
			s.pause(2 * time.Hour)
		},
	} {
		if got := overviewOf(arrange).Title; got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
}

func TestFirstLineNamesTheWorstLane(t *testing.T) {
	for _, otherType := range []string{"webhook", "stripe"} {
		o := overviewOf(func(s *situation) {
			s.flow.types = laneTypes{"eu": {Types: []string{"stripe"}}, "chat": {Types: []string{otherType}}}
			s.pause(time.Minute)
			empty := &Lane{PausedBy: s.lane.PausedBy}
			empty.Lane = "chat"
			s.flow.add(empty)
		})
		const want = "Usage in lane eu hasn't flowed for 1m: ann has paused the lane. 1 more lane has stopped."
		if !strings.HasPrefix(o.Title, want) {
			t.Errorf("beside an empty %s lane: %s", otherType, o.Title)
		}
	}
}
