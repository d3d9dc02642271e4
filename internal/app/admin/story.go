package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Step is one thing that happened to an item.
type Step struct {
	At time.Time `json:"at,omitzero"` // zero if it isn't known
	// Kind is enqueued, attempt, missing, uncertain, operation, claimed, accepted, reported or confirmed.
	Kind      string             `json:"kind"`
	Text      string             `json:"text"`
	Detail    string             `json:"detail,omitempty"` // may come from outside
	Attempt   *machine.Attempt   `json:"attempt,omitempty"`
	Operation *inspect.Operation `json:"-"`
}

// story returns what happened to an item, in order. The item's own row adds what needs no history.
func story(r *machine.Record, attempts []machine.Attempt, done []inspect.Operation) []Step {
	steps := []Step{{At: r.InsertedAt, Kind: "enqueued", Text: "Enqueued"}}
	unrecorded := r.Attempts
	if len(attempts) > 0 {
		unrecorded -= attempts[len(attempts)-1].Number
	}
	last := lastClaim(r, attempts, done)
	if unrecorded -= len(last); unrecorded > 0 {
		steps = append(steps, Step{Kind: "missing", Text: "Not in the history: " + units.Plural(unrecorded, "attempt"),
			Detail: "never recorded, or removed by retention"})
	}
	for number := 0; len(attempts)+len(done) > 0; {
		if len(attempts) == 0 || len(done) > 0 && done[0].At.Before(ended(&attempts[0])) {
			o := &done[0]
			steps = append(gaveUp(steps, machine.State(o.FromState)), Step{At: o.At, Kind: "operation", Operation: o,
				Text: operationText(o), Detail: o.Reason})
			done = done[1:]
			continue
		}
		a := &attempts[0]
		if gap := a.Number - number - 1; gap > 0 {
			why := "removed by retention"
			if number > 0 {
				why = fmt.Sprintf("weir keeps only an item's first %d and latest %d attempts", machine.FirstAttemptsKept,
					machine.LatestAttemptsKept)
			}
			steps = append(steps, Step{Kind: "missing", Text: "Not in the history: " + units.Plural(gap, "attempt"), Detail: why})
		}
		steps, number, attempts = append(steps, attemptStep(r, a)), a.Number, attempts[1:]
	}
	if r.State == machine.Rejected && r.AcceptedAt != nil && !slices.ContainsFunc(steps, rejectsAccepted) {
		last = append(last, Step{Kind: "reported", Text: "Refused by the provider after it was accepted", Detail: *r.LastError})
	}
	if r.ConfirmedAt != nil {
		last = append(last, Step{At: *r.ConfirmedAt, Kind: "confirmed", Text: "Confirmed by the provider's sums or invoice"})
	}
	steps = gaveUp(steps, r.State)
	at := len(steps)
	for r.AcceptedAt != nil && steps[at-1].Operation != nil && steps[at-1].Operation.FromState != string(machine.Uncertain) &&
		steps[at-1].At.After(*r.AcceptedAt) {
		at-- // people did this after the item was accepted
	}
	return slices.Insert(steps, at, last...)
}

func operationText(o *inspect.Operation) string {
	if o.Action == Retry.Name || o.Action == Replay.Name || o.FromState == o.ToState { // no state has changed
		return o.Actor + ": " + o.Action
	}
	return fmt.Sprintf("%s: %s, %s → %s", o.Actor, o.Action, o.FromState, o.ToState)
}

// accepts reports whether a person has made the item accepted.
func accepts(o inspect.Operation) bool {
	return o.ToState == string(machine.Accepted) && o.FromState != o.ToState
}

func rejectsAccepted(s Step) bool {
	return s.Operation != nil && s.Operation.FromState == string(machine.Accepted)
}

// ended returns when the attempt stopped mattering to its item.
func ended(a *machine.Attempt) time.Time {
	if !a.TakenOverAt.IsZero() && a.TakenOverAt.Before(a.At) {
		return a.TakenOverAt
	}
	return a.At
}

// lastClaim returns the step of the item's latest claim, if only the item's row tells of it.
func lastClaim(r *machine.Record, attempts []machine.Attempt, done []inspect.Operation) []Step {
	switch {
	case slices.ContainsFunc(attempts, func(a machine.Attempt) bool { return a.Token == r.LeaseToken }):
	case r.State == machine.Leased:
		return []Step{{Kind: "claimed", Text: "Claimed by " + *r.LeaseOwner, Detail: "no outcome yet"}}
	case r.AcceptedAt != nil && !slices.ContainsFunc(done, accepts):
		return []Step{{At: *r.AcceptedAt, Kind: "accepted", Text: "Accepted by the provider", Detail: deref(r.ProviderRef)}}
	}
	return nil
}

// gaveUp adds a step if the item was uncertain next, although its last attempt had asked for another one.
func gaveUp(steps []Step, next machine.State) []Step {
	if a := steps[len(steps)-1].Attempt; next == machine.Uncertain && a != nil && a.Outcome == "retry" {
		return append(steps, Step{At: a.At, Kind: "uncertain", Text: "Uncertain: the attempts were used up, or the " +
			"deduplication window had ended"})
	}
	return steps
}

var outcomeWords = map[string]string{
	"accepted":    "was accepted",
	"retry":       "failed",
	"uncertain":   "left the item uncertain",
	"rejected":    "was refused",
	"quarantined": "quarantined the item",
	machine.Lost:  "has no outcome",
}

func attemptStep(r *machine.Record, a *machine.Attempt) Step {
	text := fmt.Sprintf("Attempt %d %s", a.Number, outcomeWords[a.Outcome])
	if a.Seconds > 0 {
		text += " after " + units.Duration(max(a.Took().Round(time.Millisecond), time.Millisecond))
	} else if !a.MayHaveArrived && a.Outcome != "accepted" {
		text = fmt.Sprintf("Attempt %d sent nothing, and %s", a.Number, outcomeWords[a.Outcome])
	}
	if a.Code != "" {
		text += ": " + a.Code
	}
	details := []string{"by " + a.Relay, a.ProviderRef, a.Detail}
	at := ended(a)
	if !a.TakenOverAt.IsZero() {
		when := "at this time"
		if first := r.FirstAttemptAt; a.Token == 1 && first != nil && first.Before(at) { // no later claim leaves its time
			at = *first
		}
		if at.Before(a.TakenOverAt) {
			when = units.Age(a.TakenOverAt.Sub(at)) + " later"
		}
		details = append(details, "the relay died or hung, and the item was taken over "+when)
	}
	if a.MayHaveArrived && a.Outcome != "accepted" {
		details = append(details, "it may have arrived")
	}
	details = slices.DeleteFunc(details, func(s string) bool { return s == "" })
	return Step{At: at, Kind: "attempt", Text: text, Detail: strings.Join(details, "; "), Attempt: a}
}

// fitWords calls the destination of a message that, and not a provider. It is only for weir's own sentences.
func fitWords(text string, fate Fate) string {
	if fate != Delivered {
		return text
	}
	return strings.NewReplacer("the provider", "the destination", "The provider", "The destination").Replace(text)
}

// resent returns why the provider may have got an item more than once, or "" if its story doesn't show that.
func resent(steps []Step) string {
	sends := slices.DeleteFunc(slices.Clone(steps), func(s Step) bool {
		return s.Kind != "accepted" && (s.Attempt == nil || !s.Attempt.MayHaveArrived)
	})
	if len(sends) < 2 || sends[0].Attempt == nil {
		return ""
	}
	first := sends[0].Attempt
	why := fmt.Sprintf("attempt %d ended with %s, which doesn't say whether it arrived", first.Number, cmp.Or(first.Code, "an error"))
	if !first.TakenOverAt.IsZero() {
		why = fmt.Sprintf("the lease of %s expired before it had saved the outcome of attempt %d", first.Relay, first.Number)
	}
	for _, s := range steps {
		if o := s.Operation; o != nil && o.FromState == string(machine.Uncertain) && o.ToState == string(machine.Pending) {
			why += "; " + o.Actor + " had it sent again"
		}
	}
	return "The provider may have got it more than once, always under the same identifier: " + why + "."
}
