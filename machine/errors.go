package machine

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/base/sanitize"
)

// Cause is the reason why an item wasn't accepted: a code for programs, and a line for people.
type Cause struct {
	Code   string // one word, such as http_503
	Detail string // free text from outside; kept to one line of at most 200 characters
}

// The limits of the two parts of last_error, in characters. Joined by ": ", they stay below the column's limit of 300.
const (
	maxCode   = 60
	maxDetail = 200
)

// maxAttemptDetail limits weir.attempts.detail, in characters.
const maxAttemptDetail = 1000

// maxProviderRef limits the provider's reference for an item, in characters. The provider chooses that text, and one
// that is too long for the column would fail the statement that settles the whole batch.
const maxProviderRef = 255

// String returns the cause as last_error holds it: "code: detail", on one line, without control characters.
func (c Cause) String() string {
	code, detail := c.code(), sanitize.Printable(c.Detail, maxDetail)
	if detail == "" {
		return code
	}
	return code + ": " + detail
}

// code returns Code as it is stored: printable, shortened, and never "".
func (c Cause) code() string { return cmp.Or(sanitize.Printable(c.Code, maxCode), "unknown") }

var (
	// ErrMappingChanged reports that the item's mapping version isn't the expected one, so its payload was made by
	// rules that the operator didn't check. Test with errors.Is.
	ErrMappingChanged = errors.New("machine: the item was enqueued with another mapping version")

	// ErrNotFound reports that there is no such item. Test with errors.Is.
	ErrNotFound = errors.New("machine: no such item")
)

// TransitionError reports an event that can't happen in this state.
type TransitionError struct {
	From  State
	Event Event
}

func (e *TransitionError) Error() string {
	return fmt.Sprintf("machine: no transition %s --%s-->", cmp.Or(e.From, "none"), e.Event)
}

// StateMismatchError reports that an item isn't in the expected state. Current and Token are the item's state and
// lease_token, read after the transition had failed.
type StateMismatchError struct {
	ID       int64
	Expected State
	Current  State
	Token    int64
	// Abandoned reports that an operator has abandoned the item, so it can't change any more.
	Abandoned bool
}

func (e *StateMismatchError) Error() string {
	if e.Abandoned {
		return fmt.Sprintf("machine: item %d is %s and abandoned: to send its usage after all, enqueue it under another subject_ref, "+
			"unless it was replaced, carried or billed in another way", e.ID, e.Current)
	}
	return fmt.Sprintf("machine: item %d is %s (lease token %d), not %s as expected: look at it again before deciding",
		e.ID, e.Current, e.Token, e.Expected)
}
