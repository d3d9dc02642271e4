package monitor

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// Report is what a relay does now. Nothing in it changes while the relay is idle.
type Report struct {
	// Busy reports that a rate is above zero, or the stream is late, so that the relay will write again within seconds.
	Busy bool `json:"busy"`
	// Away is why the relay sends nothing from this copy of the database, or "".
	Away     string                `json:"away,omitempty"`
	Stream   Stream                `json:"stream"`
	Lanes    map[string]LaneReport `json:"lanes"`
	Troubles []relay.Trouble       `json:"troubles,omitempty"`
	// Problems are what only the relay's process knows, besides its Troubles.
	Problems []problem.Case `json:"problems,omitempty"`
	// Usage is nil if the relay has no meters.
	Usage *count.Status `json:"usage,omitempty"`
}

func (r *Report) standsByInAllLanes() bool {
	for _, l := range r.Lanes {
		if !l.StandsBy {
			return false
		}
	}
	return len(r.Lanes) > 0
}

// Stream is how a relay reads the log.
type Stream struct {
	Mode   replication.Mode `json:"mode"` // "" if it is configured to poll
	Reason string           `json:"reason,omitempty"`
	// The rest is known only while it streams, and the lag only while it is busy, or more than a second behind.
	Slot       string    `json:"slot,omitempty"`
	Since      time.Time `json:"since,omitzero"`
	LagBytes   *int64    `json:"lag_bytes,omitempty"`
	LagSeconds float64   `json:"lag_seconds,omitempty"`
	Drift      int64     `json:"drift,omitempty"` // items by which the counts of states were wrong at their last audit
}

func (s *Stream) late() bool { return s.LagSeconds > lateSeconds }

// lateSeconds is the lag from which a stream is worth a word.
const lateSeconds = 1

// openFromStep keeps a few new items from changing a report. So many settled items are quickly read.
const openFromStep = 1000

// LaneReport is what a relay does in a lane.
type LaneReport struct {
	// Committed and Sent are items a second, over ten seconds. Committed is nil unless the relay streams.
	Committed     *float64            `json:"committed"`
	Sent          float64             `json:"sent"`
	InFlight      int                 `json:"in_flight"`                // items
	Window        int                 `json:"concurrency_limit"`        // calls, as the limiter has found
	Calls         float64             `json:"calls,omitempty"`          // in flight, on average over ten seconds
	StandsBy      bool                `json:"stands_by,omitempty"`      // another relay sends
	Overflows     bool                `json:"overflows,omitempty"`      // as in relay.LaneStatus
	StreamFailure string              `json:"stream_failure,omitempty"` // likewise
	LastSuccess   *time.Time          `json:"last_success,omitempty"`
	Paused        string              `json:"paused,omitempty"` // by the breaker
	Pause         *relay.Pause        `json:"pause,omitempty"`  // set if Paused is
	NextProbe     *time.Time          `json:"next_probe,omitempty"`
	Isolated      int                 `json:"isolated_keys"`
	Longest       []schedule.Isolated `json:"isolated_longest,omitempty"`
	// Unanswered is since when its calls have had no response, if that is some seconds.
	Unanswered time.Time `json:"unanswered_since,omitzero"`
	// Resumed is when it last had an item accepted after it had stood still.
	Resumed time.Time `json:"resumed_at,omitzero"`
	// OpenFrom is relay.LaneStatus.OpenFrom, rounded down to a multiple of openFromStep.
	OpenFrom int64 `json:"open_from,omitempty"`
	// OldItems is why the lane can't ask the provider about its old items, or "".
	OldItems string `json:"old_items,omitempty"`
	// Verifying is nil unless the relay compares the lane's items with the provider's sums.
	Verifying *reconcile.Verifying `json:"verifying,omitempty"`

	Concurrency int           `json:"concurrency"`
	Batch       int           `json:"batch"`
	Rate        float64       `json:"rate"` // calls a second; 0: no limit
	Timeout     time.Duration `json:"timeout"`
	Lease       time.Duration `json:"lease"`
	Horizon     time.Duration `json:"horizon"`
	Attempts    int           `json:"attempts"`
}

// sample is a relay's status at one time. All samples of a relay have the same lanes in the same order.
type sample struct {
	relay.Status
	at        time.Time
	usage     *count.Status
	verifying map[string]*reconcile.Verifying // by lane
	responses map[string]responsiveness       // likewise
}

func (s *sample) streams() bool { return s.Stream != nil && s.Stream.Mode == replication.Streaming }

// report describes s, with the rates since an earlier sample.
func (s *sample) report(earlier *sample, redact func(string) string) Report {
	r := Report{Lanes: map[string]LaneReport{}}
	clean := func(text string) string { return sanitize.Line(redact(text)) }
	rate := func(n int64) float64 {
		r.Busy = r.Busy || n > 0
		return float64(n) / max(s.at.Sub(earlier.at).Seconds(), 1)
	}
	for i, l := range s.Lanes {
		was := &earlier.Lanes[i].Activity
		lane := LaneReport{
			Sent:     rate(l.Activity.Outcomes[exporter.Accepted] - was.Outcomes[exporter.Accepted]),
			InFlight: l.Held, Window: l.Window, LastSuccess: l.LastSuccess, Isolated: l.Isolated, Longest: l.Longest,
			Concurrency: l.Limits.Concurrency, Batch: l.Limits.Batch, Rate: l.Limits.Rate, Timeout: l.Limits.Timeout,
			Lease: l.Policy.Lease, Horizon: l.Policy.Horizon, Attempts: l.Policy.MaxAttempts,
		}
		if lane.Sent > 0 { // it would change the report of a relay that isn't busy
			lane.Calls = (l.Activity.Calling - was.Calling).Seconds() / max(s.at.Sub(earlier.at).Seconds(), 1)
		}
		responses := s.responses[l.Name]
		if responses.silent(s.at) {
			lane.Unanswered = responses.unanswered
		}
		lane.Resumed = responses.resumed
		lane.StandsBy = l.StandsBy
		lane.Overflows = l.Overflows
		lane.StreamFailure = clean(l.StreamFailure)
		if s.streams() {
			lane.Committed = new(rate(l.Activity.Committed - was.Committed))
		}
		stored := l.Paused == relay.Halted || l.Paused == control.Paused // the database tells these
		if l.Paused != "" && !stored && l.Activity.Pause != nil {
			lane.Paused, lane.Pause = l.Paused, l.Activity.Pause
			if l.NextProbe != nil && l.NextProbe.After(s.at) {
				lane.NextProbe = l.NextProbe
			}
		}
		lane.OpenFrom = l.OpenFrom - l.OpenFrom%openFromStep
		lane.OldItems = clean(l.OldItems)
		if v := s.verifying[l.Name]; v != nil {
			lane.Verifying = &reconcile.Verifying{Required: v.Required, Error: clean(v.Error), Denied: v.Denied}
		}
		r.Lanes[l.Name] = lane
	}
	if s.Home.Away {
		r.Away = s.Home.String()
	}
	for _, t := range s.Troubles {
		t.Error, t.Fix = clean(t.Error), clean(t.Fix)
		r.Troubles = append(r.Troubles, t)
	}
	if s.Stream != nil {
		r.Stream = Stream{Mode: s.Stream.Mode, Reason: clean(s.Stream.Reason)}
	}
	if s.streams() {
		r.Stream.Since = s.Stream.Since
		r.Busy = r.Busy || s.Stream.LagSeconds > lateSeconds // so a relay that dies meanwhile is soon missed
		if r.Busy {
			r.Stream.LagBytes, r.Stream.LagSeconds = new(int64(s.Stream.LagBytes)), s.Stream.LagSeconds
		}
		if s.Checkpoint != nil {
			r.Stream.Slot, r.Stream.Drift = s.Checkpoint.Source.Slot, s.Checkpoint.Drift
		}
	}
	if s.usage != nil {
		r.Usage = new(*s.usage)
		r.Usage.Error = clean(s.usage.Error)
		if s.usage.Error == "" { // it would change the report of an idle relay
			r.Usage.CountedAt = time.Time{}
		}
	}
	return r
}
