package machine

import (
	"fmt"
	"slices"
	"strings"
)

// State is the state of an item.
type State string

// The states, in the order of an item's life. Each comment says who moves an item out of the state, even after a crash.
const (
	// Pending: the item is due at next_attempt_at. A relay claims it, unless an operator holds it first. An old item
	// (see Age) is first checked against the provider's sums, which either clear it for sending or make it uncertain.
	Pending State = "pending"
	// Leased: a relay has claimed the item until lease_expires_at, and will save the outcome. If the lease expires
	// first, the next relay that claims the item does so.
	Leased State = "leased"
	// Accepted: the provider took the item. The reconciler confirms it, or a later error report from the provider
	// rejects it. If a failover has left the item in doubt (see package lostcommits), an operator may confirm it.
	Accepted State = "accepted"
	// Confirmed: the provider's records contain the item. This state is final.
	Confirmed State = "confirmed"
	// Uncertain: the item may or may not have reached the provider, and a resend is no longer safe or no longer
	// allowed. An operator finds out what happened, and recovers the item.
	Uncertain State = "uncertain"
	// Rejected: the provider refused the item. This state is final; an operator may mark the item as abandoned.
	Rejected State = "rejected"
	// Quarantined: the item must not be sent as it is. An operator fixes the cause and requeues it, or abandons it.
	Quarantined State = "quarantined"
)

// States lists all states, in the order of an item's life.
var States = [...]State{Pending, Leased, Accepted, Confirmed, Uncertain, Rejected, Quarantined}

// Index returns the position of s in States, or -1 if s isn't a state.
func (s State) Index() int { return slices.Index(States[:], s) }

// Open reports whether relays still work on items in s.
func (s State) Open() bool { return s == Pending || s == Leased }

// Event is something that happens to an item.
type Event string

// The events, named by what happened.
const (
	Enqueue       Event = "enqueue"        // a producer commits an item that can be sent
	Stage         Event = "stage"          // a producer commits an item that starts in quarantine
	Claim         Event = "claim"          // a relay takes it; from leased only after the lease has expired
	Accept        Event = "accept"         // the provider took it
	Retry         Event = "retry"          // another attempt follows later
	Doubt         Event = "doubt"          // the outcome is unknown, or no further attempt is allowed
	Reject        Event = "reject"         // the provider refused it
	Quarantine    Event = "quarantine"     // the relay found that it can't be sent as it is
	Confirm       Event = "confirm"        // the provider's records contain it
	Report        Event = "report"         // the provider reports that it failed after it was accepted
	RecoverAccept Event = "recover-accept" // an operator has evidence that the provider took it
	RecoverRetry  Event = "recover-retry"  // an operator wants it sent again
	RecoverReject Event = "recover-reject" // an operator has evidence that the provider refused it
	Requeue       Event = "requeue"        // an operator has fixed the cause
	Abandon       Event = "abandon"        // an operator records that it will never be sent
	Withhold      Event = "hold"           // an operator holds it, or the schema finds that it can't be sent
	Renew         Event = "renew"          // the relay extends its lease, since it can't save the outcome yet
	EndLease      Event = "end-lease"      // a relay ends the lease early, since nobody will write the outcome
	Clear         Event = "clear"          // it is old, and the provider's sums show that it never arrived
	Distrust      Event = "distrust"       // it is old, and the provider's sums contain it or can't tell
	Hurry         Event = "hurry"          // an operator, or the end of a hold, makes it due now
)

// None is the state before Enqueue and Stage, when there is no row yet.
const None State = ""

// Transition is one row of Table.
type Transition struct {
	Row       string // T0 to T17
	From      State
	Event     Event
	To        State
	Predicate string // the conditions of the UPDATE besides the id
	Stale     string // what a writer that came too late sees
}

// Table lists every transition, in the order of an item's life. All other transitions are impossible: Next refuses them
// in Go, and a trigger refuses them in SQL.
var Table = []Transition{
	{"T0", None, Enqueue, Pending, "no item with this identity", "the existing id"},
	{"T0q", None, Stage, Quarantined, "no item with this identity", "the existing id"},
	{"T1", Pending, Claim, Leased, "due, not locked", "nothing; not an error"},
	{"T1", Leased, Claim, Leased, "lease expired, not locked", "nothing; not an error"},
	{"T2", Leased, Accept, Accepted, "lease_token, state", "the UPDATE matches no row"},
	{"T3", Leased, Retry, Pending, "lease_token, state; inside cap and horizon", "the UPDATE matches no row"},
	{"T4", Leased, Doubt, Uncertain, "lease_token, state", "the UPDATE matches no row"},
	{"T5", Leased, Reject, Rejected, "lease_token, state", "the UPDATE matches no row"},
	{"T6", Leased, Quarantine, Quarantined, "lease_token, state", "the UPDATE matches no row"},
	{"T7", Accepted, Confirm, Confirmed, "lease_token, state", "the UPDATE matches no row"},
	{"T8", Uncertain, RecoverAccept, Accepted, "lease_token, state", "StateMismatchError"},
	{"T8", Uncertain, RecoverRetry, Pending, "lease_token, state", "StateMismatchError"},
	{"T8", Uncertain, RecoverReject, Rejected, "lease_token, state", "StateMismatchError"},
	{"T9", Quarantined, Requeue, Pending, "mapping_version, state, not abandoned", "ErrMappingChanged"},
	{"T10", Accepted, Report, Rejected, "identity, destination, state", "the UPDATE matches no row"},
	{"T11", Rejected, Abandon, Rejected, "state, not abandoned", "StateMismatchError"},
	{"T11", Quarantined, Abandon, Quarantined, "state, not abandoned", "StateMismatchError"},
	{"T12", Pending, Withhold, Quarantined, "lease_token, state", "the UPDATE matches no row"},
	{"T13", Pending, Clear, Pending, "state; older than the sums", "the UPDATE matches no row"},
	{"T14", Pending, Distrust, Uncertain, "state; older than the sums", "the UPDATE matches no row"},
	{"T15", Leased, Renew, Leased, "lease_token, state", "nothing; not an error"},
	{"T16", Leased, EndLease, Leased, "lease_owner, state", "nothing; not an error"},
	{"T17", Pending, Hurry, Pending, "state", "the UPDATE matches no row"},
}

// Next returns the state that an item in the state from has after event. If there is no such transition, the error is a
// *TransitionError.
func Next(from State, event Event) (State, error) {
	for _, t := range Table {
		if t.From == from && t.Event == event {
			return t.To, nil
		}
	}
	return None, &TransitionError{from, event}
}

// formatTable returns Table as Markdown, which README.md quotes.
func formatTable() string {
	var b strings.Builder
	line := func(row, from, event, to, predicate, stale string) {
		fmt.Fprintf(&b, "| %-3s | %-11s | %-14s | %-11s | %-42s | %-25s |\n", row, from, event, to, predicate, stale)
	}
	line("#", "from", "event", "to", "predicate", "a stale writer sees")
	line("---", "---", "---", "---", "---", "---")
	for _, t := range Table {
		from := string(t.From)
		if t.From == None {
			from = "–"
		}
		line(t.Row, from, string(t.Event), string(t.To), t.Predicate, t.Stale)
	}
	return b.String()
}
