package outbox

import (
	"errors"
	"fmt"
	"strings"
)

// ErrPayloadMismatch is returned if an item exists with another payload. Test with errors.Is. The error itself is a
// *PayloadMismatchError, which names the items, or the error with which Postgres ended the transaction.
var ErrPayloadMismatch = errors.New("outbox: the item is there with another payload")

// FieldError says which field of an item can't be stored, and why.
type FieldError struct {
	Field   string // its name in JSON and SQL
	Problem string
}

func (e *FieldError) Error() string { return e.Field + " " + e.Problem }

// Mismatch is an item whose identity exists with another payload.
type Mismatch struct {
	Index      int   // of the item in the call
	ID         int64 // weir.outbox.id of the existing item
	SubjectRef string
	Identifier string
}

// PayloadMismatchError lists the items of a call whose identity exists with another payload. The existing items stay;
// the other items of the call are enqueued, and the transaction is usable.
type PayloadMismatchError struct {
	Items []Mismatch
}

func (e *PayloadMismatchError) Error() string {
	const shown = 3
	var b strings.Builder
	for i, m := range e.Items {
		if i == shown {
			fmt.Fprintf(&b, " and %d more", len(e.Items)-shown)
			break
		}
		if i > 0 {
			b.WriteString(",")
		}
		fmt.Fprintf(&b, " item %d (%s, id %d)", m.Index, m.SubjectRef, m.ID)
	}
	return "outbox: already there with another payload:" + b.String() +
		": if its timestamp differs, send the event's own time instead of the clock's, and keep the subject_ref; " +
		"any other change needs a subject_ref of its own: send the difference as a correction"
}

// Is makes errors.Is(err, ErrPayloadMismatch) true.
func (e *PayloadMismatchError) Is(target error) bool { return target == ErrPayloadMismatch }
