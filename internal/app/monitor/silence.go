package monitor

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/relay"
)

// silentAfter is how long a lane's calls may go unanswered before its report says so.
const silentAfter = 5 * time.Second

// responsiveness follows from sample to sample whether a lane's destination responds. A call that hangs has no outcome
// until its timeout, so the lane's own counts say nothing of it.
type responsiveness struct {
	unanswered time.Time // since when the lane has had items in flight, and no response; zero otherwise
	stalled    bool      // it stands still for a known reason, and has had nothing accepted since
	resumed    time.Time // when it last had an item accepted after that
}

// after returns what holds at a sample of the lane. was is the lane in the sample before.
func (r responsiveness) after(was, l *relay.LaneStatus, at time.Time) responsiveness {
	accepted := l.Activity.Outcomes[exporter.Accepted] > was.Activity.Outcomes[exporter.Accepted]
	answered := accepted || l.Activity.Answers.Count() > was.Activity.Answers.Count()
	failed := l.LastFailure != nil && l.LastFailure.Code != "timeout" && l.LastFailure.At.After(r.unanswered)
	switch {
	case l.Held == 0:
		r.unanswered = time.Time{}
	case answered, failed, r.unanswered.IsZero():
		r.unanswered = at
	}
	switch {
	case !accepted:
		r.stalled = r.stalled || r.silent(at) || l.Paused != "" || l.Isolated > 0
	case r.stalled:
		r.stalled = false
		r.resumed = at
	}
	return r
}

func (r responsiveness) silent(at time.Time) bool {
	return !r.unanswered.IsZero() && at.Sub(r.unanswered) >= silentAfter
}

// followLanes carries the lanes' responsiveness over from the sample before.
func (s *sample) followLanes(before *sample) {
	s.responses = map[string]responsiveness{}
	for i, l := range s.Lanes {
		s.responses[l.Name] = before.responses[l.Name].after(&before.Lanes[i], &l, s.at)
	}
}
