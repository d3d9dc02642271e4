package usage

import (
	"fmt"
	"strings"
)

// FieldError says which field of a usage event can't be stored, and why.
type FieldError struct {
	Field   string // its name in JSON and SQL
	Problem string
}

func (e *FieldError) Error() string { return e.Field + " " + e.Problem }

// Reason is why an event wasn't recorded.
type Reason string

const (
	// Different means that this ID is recorded with other content, or with another time. Only the first version counts.
	// A repeat must not get a new ID, since it would count twice; to correct usage, record the difference.
	Different Reason = "different"
	// Forgotten means that the event happened so long ago that weir can't tell whether it is recorded: longer than
	// usage.dedupe_window. Only weir usage import refuses a line for that. Record keeps such an event.
	Forgotten Reason = "forgotten"
)

// String returns the reason as a sentence without its subject.
func (r Reason) String() string {
	switch r {
	case Different:
		return "is recorded with other content or another time, and only the first version is billed. If this is a " +
			"repeat, drop it, since a new id would count it twice. If it is a correction, record only the difference as " +
			"a new event"
	case Forgotten:
		return "happened too long ago for weir to tell whether it is already recorded: if you are sure that it isn't, " +
			"record it without an id"
	}
	return string(r)
}

// Refusal is an event that wasn't recorded.
type Refusal struct {
	Index  int // of the event in the call
	ID     string
	Reason Reason
}

// RefusedError lists the events of a call that weren't recorded. The others are, and the transaction is usable.
type RefusedError struct {
	Events []Refusal
}

func (e *RefusedError) Error() string {
	const shown = 3
	var all []string
	for i, r := range e.Events {
		if i == shown {
			all = append(all, fmt.Sprintf("and %d more", len(e.Events)-shown))
			break
		}
		all = append(all, fmt.Sprintf("event %d (%s) %s", r.Index, r.ID, r.Reason))
	}
	return strings.Join(all, "; ")
}
