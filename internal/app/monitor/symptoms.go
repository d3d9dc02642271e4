package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// symptom is a problem that only a relay's status shows, and that isn't a failing step. It is reported when it has
// lasted for after, and until it has been gone for fades.
type symptom struct {
	problem.Case
	after, fades time.Duration
}

// How long a past event is a problem. The console's list of events keeps it afterwards.
const (
	noticeFor = 4 * time.Minute
	// TicketNotice outlasts the 15 minutes for which the alert of a ticket waits.
	TicketNotice = 20 * time.Minute
)

// symptoms returns those that s has. What the relay counts is a symptom if it has risen since the sample before.
func (s *sample) symptoms(before *sample) (all []symptom) {
	add := func(after, fades time.Duration, k *problem.Kind, fix, format string, args ...any) *problem.Case {
		p := k.New(fix, "Relay `%s` %s", s.Owner, fmt.Sprintf(format, args...))
		all = append(all, symptom{Case: p, after: after, fades: fades})
		return &all[len(all)-1].Case
	}
	// A cause that is reported anyway explains more than its symptom.
	fails := func(step relay.Step) bool {
		return slices.ContainsFunc(s.Troubles, func(t relay.Trouble) bool { return t.Step == step })
	}
	for i, l := range s.Lanes {
		blocked := slices.ContainsFunc(s.Troubles, func(t relay.Trouble) bool { return t.Blocks() && (t.Lane == "" || t.Lane == l.Name) })
		if l.Stuck(s.at) && !blocked && !s.Home.Away {
			add(10*time.Second, 0, delivery.Stalled, "See the relay's log, and restart the relay if the log names no cause.",
				"makes no progress in lane `%s`. Items wait.", l.Name).Lane = l.Name
		}
		if l.Activity.Stale > before.Lanes[i].Activity.Stale {
			add(0, noticeFor, delivery.StaleOutcomes, "That is expected after a failover, or if the relay was frozen. "+
				"Otherwise raise `policy.lease`. This notice disappears after four minutes.",
				"couldn't save some results in lane `%s`: they came too late, after the relay's lease on the items had ended. "+
					"Those items are sent again with the same idempotency keys.", l.Name).Lane = l.Name
		}
	}
	if s.usage != nil && s.usage.SlowedBy != "" {
		add(time.Minute, 0, delivery.OldSnapshot, "Bills aren't affected. Until the transaction with that snapshot ends, "+
			"usage thresholds and meters whose `every` is under a minute can be up to a minute late.",
			"aggregates usage less often, because of the old snapshot of %s.", s.usage.SlowedBy)
	}
	if s.Stream == nil {
		return all
	}
	for _, reason := range replication.Reasons() {
		var was int64
		if before.Stream != nil {
			was = before.Stream.Recreations[reason]
		}
		if s.Stream.Recreations[reason] <= was {
			continue
		}
		severity, fix := newSlotAdvice(reason)
		fades := noticeFor
		if severity == problem.Ticket {
			fades = TicketNotice
		}
		p := add(0, fades, problem.SlotRecreated, fmt.Sprintf("%s This notice disappears after %.0f minutes.", fix, fades.Minutes()),
			"has created a new replication slot (%s). No item is lost.", reason)
		*p = p.As(severity)
	}
	if !s.streams() && s.Stream.Mode != replication.Standby && !fails(relay.StepStream) && !s.Home.Away {
		add(5*time.Minute, 0, delivery.Polling, "Items are found by polling, which is slower. `weir doctor` says what is missing.",
			"hasn't read the WAL for over five minutes, and no other relay reads it.")
	}
	if s.Stream.Mode == replication.Stopped && !fails(relay.StepStream) {
		add(10*time.Second, 0, problem.SlotGivenUp, "Items are found by polling until the relay has a new slot. If this lasts, run `weir slot status`.", "doesn't read the WAL: %s.", s.Stream.Reason)
	}
	if s.Stream.Mode == replication.Standby && s.Stream.LagSeconds > 0 {
		// The server ends a lost connection after wal_sender_timeout, 20 s by default.
		add(30*time.Second, 0, delivery.SlotHeld, "Items are found by polling. `weir doctor` names the process, and says how to end it.",
			"can't read the WAL, because another process holds weir's replication slot, and no relay is reading from it.")
	}
	// With nothing to count, a relay saves its position once in 16 MiB.
	if c := s.Checkpoint; s.streams() && c != nil && c.LSN > c.Confirmed+32<<20 && s.at.Sub(c.WrittenAt) > time.Minute && !fails(relay.StepCheckpoint) {
		add(10*time.Second, 0, delivery.SlotUnsaved, "Search the relay's log for `checkpoint`, and restart the relay if it names no cause.", "hasn't saved its WAL position for over a minute, so the server keeps that WAL.")
	}
	return all
}

// newSlotAdvice says what has happened to the old slot.
func newSlotAdvice(reason string) (problem.Severity, string) {
	switch reason {
	case replication.ReasonTimeline, replication.ReasonSystem:
		return problem.Note, "The database has moved to another server."
	case replication.ReasonLost:
		return problem.Ticket, "Postgres had invalidated the old slot. Postgres's log says why."
	case replication.ReasonRetainedWAL:
		return problem.Ticket, "The old slot kept more WAL than `replication.max_retained_wal`, so the relay gave it up to protect the disk."
	case replication.ReasonAhead:
		return problem.Ticket, "Something else had advanced the old slot. Let only relays read it."
	case replication.ReasonRewound:
		return problem.Ticket, "The server runs from an older copy of its data. Check that this is intended."
	case replication.ReasonPublication:
		return problem.Ticket, "The publication was created after the old slot. Find out who had dropped it."
	case replication.ReasonUnreadable:
		return problem.Ticket, "The server couldn't read the old slot's WAL. Look in its log for missing or damaged files."
	}
	return problem.Warning, "That is expected after a failover or a restore. Otherwise the relay's log says what happened to the old slot."
}

// episode is a time in which a relay has a symptom.
type episode struct {
	symptom
	first, last time.Time
	reported    bool
}

// episodes are a relay's, by their texts.
type episodes map[string]*episode

// follow takes the symptoms of a sample. It returns all problems to report, and those of them that are new.
func (m episodes) follow(now time.Time, found []symptom) (all, fresh []problem.Case) {
	for _, s := range found {
		if m[s.Text] == nil {
			m[s.Text] = &episode{symptom: s, first: now}
		}
		m[s.Text].last = now
	}
	for text, e := range sorted.Map(m) {
		switch {
		case now.Sub(e.last) > e.fades:
			delete(m, text)
		case e.last.Sub(e.first) >= e.after:
			if e.Is(delivery.StaleOutcomes) && e.last.Sub(e.first) > noticeFor { // it keeps happening
				e.Case = e.As(problem.Ticket)
			}
			if all = append(all, e.Case); !e.reported {
				fresh, e.reported = append(fresh, e.Case), true
			}
		}
	}
	return all, fresh
}
