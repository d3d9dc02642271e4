package outbox

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/payload"
)

// ErrPayloadMismatch is returned if an item exists with another payload. Test with errors.Is. The error itself is a
// *PayloadMismatchError, which names the items.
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
	// Keys names the payload's keys that differ, as in "timestamp, value". It is "" if weir has packed the existing
	// item, that is, moved it into the compact storage for finished items.
	Keys string
}

// PayloadMismatchError lists the items of a call whose identity exists with another payload. The existing items stay;
// the other items of the call are enqueued, and the transaction is usable.
type PayloadMismatchError struct {
	Items []Mismatch
}

func (e *PayloadMismatchError) Error() string {
	const shown = 3
	var items, keys []string
	for i, m := range e.Items {
		keys = append(keys, strings.Split(m.Keys, ", ")...)
		if i >= shown {
			continue
		}
		item := fmt.Sprintf("item %d (%s, id %d)", m.Index, m.SubjectRef, m.ID)
		if m.Keys != "" {
			item += fmt.Sprintf(" differs in %.200s", m.Keys)
		}
		items = append(items, item)
	}
	if len(e.Items) > shown {
		items = append(items, fmt.Sprintf("and %d more", len(e.Items)-shown))
	}
	return "outbox: already there with another payload: " + strings.Join(items, "; ") + ". " + payload.RepeatAdvice(keys)
}

// Is makes errors.Is(err, ErrPayloadMismatch) true.
func (e *PayloadMismatchError) Is(target error) bool { return target == ErrPayloadMismatch }
