package relay

import (
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Status is a snapshot of a relay's state.
type Status struct {
	Owner string     `json:"owner"`
	Home  HomeStatus `json:"home"`
	// StartedAt identifies the process, as in weir.relays.
	StartedAt time.Time `json:"-"`
	// Stream is nil if the relay only polls.
	Stream *replication.Status `json:"stream,omitempty"`
	// Checkpoint is nil until this relay has read the WAL.
	Checkpoint *checkpoint.Checkpoint `json:"checkpoint,omitempty"`
	Lanes      []LaneStatus           `json:"lanes"`
	// Halves counts the items that lack their row in either weir.outbox or weir.deliveries.
	Halves HalvesStatus `json:"incomplete_items"`
	// Forgotten are replication slots that relays have created under other names, and that nobody reads.
	Forgotten []checkpoint.ForgottenSlot `json:"forgotten_slots"`
	// Relays are the other relays on the database, and Unserved up to 100 lanes that have open items and no relay. Both
	// are null if that is unknown, since the database doesn't respond.
	Relays   []Peer   `json:"relays"`
	Unserved []string `json:"unserved_lanes"`
	// Troubles are the steps that fail now. Those that have failed longest come first.
	Troubles []Trouble `json:"troubles"`
}

// LaneStatus is a snapshot of a lane's state.
type LaneStatus struct {
	Name      string        `json:"name"`
	Order     machine.Order `json:"order"`
	Held      int           `json:"claimed"`              // claimed and not yet delivered
	Window    int           `json:"concurrency_limit"`    // calls that may be in flight
	Unsettled int           `json:"unsettled"`            // delivered and not yet settled
	Ready     int           `json:"ready"`                // woken and not yet claimed
	Later     int           `json:"timers"`               // not due yet
	Sweeping  bool          `json:"sweep_pending"`        // a sweep of the table is pending
	Paused    string        `json:"paused"`               // why it doesn't claim; "" if it does
	NextProbe *time.Time    `json:"next_probe,omitempty"` // while paused: when the next probe may be sent
	HaltedBy  int64         `json:"halted_by,omitempty"`  // with stop_the_line: the parked item that blocks the lane
	StandsBy  bool          `json:"stands_by,omitempty"`  // another relay sends the lane for now
	// Overflows reports that items which would wait for a single call are sent by the provider's stream instead.
	// StreamFailure is the latest reason why they couldn't be, or "".
	Overflows     bool   `json:"overflows,omitempty"`
	StreamFailure string `json:"stream_failure,omitempty"`
	PaceStatus
	// Isolated is the number of keys for which the provider keeps failing, so that their items are retried apart from
	// the others. Longest lists those that have failed longest.
	Isolated int           `json:"isolated_keys"`
	Longest  []IsolatedKey `json:"isolated_longest,omitempty"`
	// Elsewhere is how many items the provider had before any relay of this database sent them. That means that another
	// database has items with the same identities.
	Elsewhere int64 `json:"sent_elsewhere"`
	// OldItems says why the lane can't check its old items (see machine.Age) against the provider's sums, and what to
	// do, or is "".
	OldItems string `json:"old_items,omitempty"`
	// OldestSeconds is how long the oldest event has waited, as an open item or in a source such as an outbox table, or
	// 0 if none waits. Attention is how many items wait for an operator, by state. Both come from the last health check
	// of the database, and are absent if it failed.
	OldestSeconds *float64                `json:"oldest_open_age_seconds,omitempty"`
	Attention     map[machine.State]int64 `json:"attention,omitempty"`
	// Bills reports that the lane's items are billed.
	Bills bool `json:"-"`
	// OpenFrom is an id below which the last health check found no open item, or 0.
	OpenFrom int64 `json:"-"`
	// Progress is when the lane last claimed, delivered or settled items, or found nothing to do.
	Progress time.Time `json:"progress"`
	// Activity is what the lane has done, and Limits and Policy are what it may do.
	Activity Activity        `json:"-"`
	Limits   exporter.Limits `json:"-"`
	Policy   machine.Policy  `json:"-"`
}

// Status returns the state of the relay. It is safe for concurrent use.
func (r *Relay) Status() Status {
	s := Status{Owner: r.config.Owner, Home: HomeStatus(r.home.Latest()), StartedAt: r.peers.Self().StartedAt}
	if r.stream != nil {
		stream := r.stream.Status()
		s.Stream = &stream
	}
	if view, ok := r.counter.Checkpoint(); ok {
		s.Checkpoint = &view
	}
	for _, l := range r.lanes {
		s.Lanes = append(s.Lanes, l.status())
	}
	s.Relays, s.Unserved = r.peers.Status()
	s.Troubles = r.trouble.list()
	r.mu.Lock()
	defer r.mu.Unlock()
	s.Halves = r.incomplete
	s.Forgotten = append([]checkpoint.ForgottenSlot{}, r.forgotten...)
	return s
}

// Relays returns this relay, and then the others on the database, or nil if they aren't known now. It is safe for
// concurrent use.
func (r *Relay) Relays() []Peer {
	others, _ := r.peers.Status()
	if others == nil {
		return nil
	}
	return append([]Peer{r.peers.Self()}, others...)
}

// Position returns the end of the server's WAL, as last reported by replication, or 0 while the relay isn't reading the
// WAL.
func (r *Relay) Position() uint64 {
	if r.stream == nil {
		return 0
	}
	if s := r.stream.Status(); s.Mode == replication.Streaming {
		return uint64(s.ServerEnd)
	}
	return 0
}

func (l *lane) status() LaneStatus {
	now := time.Now()
	s := LaneStatus{Name: l.name, Order: l.order, Progress: l.progressed(), PaceStatus: l.observers.pace.status(now)}
	s.Paused, s.NextProbe = l.flow.Paused(now)
	if s.Order == "" {
		s.Order = machine.BestEffort
	}
	toDo := l.due.State()
	s.Ready = toDo.Ready
	s.Later = toDo.Later
	s.Sweeping = toDo.Sweeping
	s.Unsettled = l.settler.outcomes.depth()
	s.Activity, s.Limits, s.Policy = l.observers.activity.read(), l.limits, l.store.Policy()
	l.sender.account.show(&s)
	s.Overflows, s.StreamFailure = l.sender.overflow.state()
	s.StandsBy = l.election.StandsBy()
	s.Window = l.flow.Limit()
	s.Bills = l.bills.Load()
	s.Isolated, s.Longest = l.flow.Isolated(5, now)
	s.Elsewhere, s.OldItems = l.observers.notices.sentElsewhere(), l.sender.old.Waits()
	s.Held, _ = l.flow.Held()
	if seen := l.checked(); seen != nil {
		age := max(seen.lag, seen.inSource).Seconds()
		s.OldestSeconds, s.Attention = &age, seen.attention
		s.OpenFrom = seen.first
		// A halt takes precedence over the circuit breaker's pause, which would promise a probe for which there is no
		// item.
		if seen.halts != 0 {
			s.Paused, s.HaltedBy, s.NextProbe = Halted, seen.halts, nil
		}
	}
	if l.pause.active() {
		s.Paused = control.Paused
		s.NextProbe = nil
	}
	return s
}

// Halted is the value of LaneStatus.Paused while a lane with machine.StopTheLine is blocked by an item that waits for
// an operator.
const Halted = "halted"

// Standstill returns why the lane sends nothing and what to do, or "" if the lane is sending.
func (s *LaneStatus) Standstill() string {
	switch {
	case s.HaltedBy != 0:
		return fmt.Sprintf("is blocked by item %d, which waits for your decision: weir show %[1]d", s.HaltedBy)
	case s.Paused == control.Paused:
		return "is paused by a person: weir resume " + s.Name
	case s.Paused == "":
		return ""
	case s.LastFailure != nil:
		return fmt.Sprintf("can't send (%s), since the provider returned %s", s.Paused, s.LastFailure.Code)
	}
	return "can't send: " + s.Paused
}

// progressed returns when the lane last made progress. While outcomes are being written, it returns no later time than
// the start of that write, so that a hanging write shows even if claims go on.
func (l *lane) progressed() time.Time {
	at := l.progress.advanced.get()
	if since := l.settler.outcomes.writingSince(); !since.IsZero() && since.Before(at) {
		at = since
	}
	return at
}

// stuckAfter is how long a lane with work may make no progress before the relay is unhealthy.
const stuckAfter = time.Minute

// Stuck reports whether the lane has work, but has made no progress for a long time. It allows for the exporter's
// timeout, since a healthy call may take that long.
func (s *LaneStatus) Stuck(now time.Time) bool {
	busy := s.Unsettled > 0 || s.Paused == "" && (s.Ready > 0 || s.Sweeping || s.Held > 0)
	return busy && now.Sub(s.Progress) > stuckAfter+s.Limits.Timeout
}

// Health returns an error if the relay makes no progress. The error names what keeps the relay from sending, or else
// the first lane that is stuck. A lane that is idle, or paused because of its provider, is healthy.
func (r *Relay) Health() error {
	if s := r.home.Latest(); s.Away {
		return fmt.Errorf("nothing is sent: %v", s)
	}
	if t, found := r.trouble.blockingTrouble(troubledAfter); found {
		return errors.New(t.String())
	}
	for _, l := range r.lanes {
		if s := l.status(); s.Stuck(time.Now()) {
			return fmt.Errorf("lane %s has made no progress for %s, with %d items ready, "+
				"%d claimed and %d outcomes unsaved: see the relay's log; the database may be unreachable",
				s.Name, units.Age(time.Since(s.Progress).Round(time.Second)), s.Ready, s.Held, s.Unsettled)
		}
	}
	return nil
}

// Ready returns an error until every lane has reached the database, and again when the relay begins to stop.
func (r *Relay) Ready() error {
	if r.stopping.Load() {
		return errors.New("the relay is stopping")
	}
	for _, l := range r.lanes {
		select {
		case <-l.progress.reached:
		default:
			return fmt.Errorf("lane %s has not reached the database yet", l.name)
		}
	}
	return nil
}

// worked returns a function that reports whether any lane has sent items since the function was last called.
func (r *Relay) worked() func() bool {
	var last time.Time
	return func() bool {
		before := last
		for _, l := range r.lanes {
			if sent := l.progress.sent.get(); sent.After(last) {
				last = sent
			}
		}
		return last.After(before)
	}
}

// streaming returns nil while this relay streams, and otherwise an error that says why it doesn't.
func (r *Relay) streaming() error {
	if r.stream == nil {
		return errors.New("replication isn't configured")
	}
	if s := r.stream.Status(); s.Mode != replication.Streaming {
		return fmt.Errorf("the replication connection is in the state %s: %s", s.Mode, s.Reason)
	}
	return nil
}
