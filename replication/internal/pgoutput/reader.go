package pgoutput

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/weir-relay/weir/machine"
)

// This file reads the fields of a message, and defines the Change that the decoder makes of them.

// Kind is the kind of a Change.
type Kind uint8

// The kinds of changes of weir.deliveries.
const (
	Insert   Kind = iota + 1 // an item was inserted in State
	Update                   // an item went from From to State
	Delete                   // the row ID was deleted; the WAL doesn't have its state
	Truncate                 // all rows were deleted
	Removed                  // from weir.removals: this transaction deletes Count rows of Exporter in State
	Packed                   // from weir.removals: weir.packs gains Count items of Exporter in State; negative if it loses them
)

// Change is one change of weir.deliveries, as read from the WAL. It only tells a relay which item to look at; the table
// decides what happens.
type Change struct {
	Kind           Kind
	ID             int64         // Insert, Update, Delete
	Exporter       string        // Insert, Update, Removed, Packed
	State          machine.State // Insert, Update, Removed, Packed
	From           machine.State // Update: the state before
	NextAttemptAt  time.Time     // Insert, Update: by the server's clock
	LeaseExpiresAt time.Time     // Insert, Update: by the server's clock; zero unless leased
	Count          int64         // Removed, Packed
}

// reader reads the fields of one message, from front to back. After the first error, which err keeps, all reads return
// zero values. So a caller checks once, at the end.
type reader struct {
	b   []byte // the rest of the message
	err *DecodeError
}

func (c *reader) next(n int, field string) []byte {
	if c.err != nil {
		return nil
	}
	if n < 0 || len(c.b) < n {
		c.fail(field, fmt.Sprintf("%d bytes", n), fmt.Sprint(len(c.b)))
		return nil
	}
	out := c.b[:n]
	c.b = c.b[n:]
	return out
}

func (c *reader) fail(field, need, got string) {
	if c.err == nil {
		c.err = &DecodeError{Field: field, Need: need, Got: got}
	}
}

func (c *reader) uint8(field string) byte {
	if b := c.next(1, field); b != nil {
		return b[0]
	}
	return 0
}

func (c *reader) uint16(field string) int {
	if b := c.next(2, field); b != nil {
		return int(binary.BigEndian.Uint16(b))
	}
	return 0
}

func (c *reader) uint32(field string) uint32 {
	if b := c.next(4, field); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (c *reader) int64(field string) int64 {
	if b := c.next(8, field); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// text reads a string that ends in a zero byte.
func (c *reader) text(field string) string {
	if c.err != nil {
		return ""
	}
	text, rest, ok := bytes.Cut(c.b, []byte{0})
	if !ok {
		c.fail(field, "a string ending in a zero byte", fmt.Sprintf("%d bytes without one", len(c.b)))
	}
	c.b = rest
	return string(text)
}

// end fails unless the message is over.
func (c *reader) end() {
	if len(c.b) != 0 {
		c.fail("end", "no more bytes", fmt.Sprint(len(c.b)))
	}
}

// DecodeError reports a message that can't be read. Test with errors.As.
type DecodeError struct {
	Message string // the pgoutput message
	Field   string // the part of the message
	Need    string
	Got     string
}

func (e *DecodeError) Error() string {
	return fmt.Sprintf("pgoutput %s: %s: need %s, got %s", e.Message, e.Field, e.Need, e.Got)
}

const (
	// epoch is 2000-01-01, from which Postgres counts, in microseconds of Unix time.
	epoch = 946_684_800_000_000
	// latest is 9999-12-31, in microseconds since epoch.
	latest = 253_402_214_400_000_000 - epoch
)

// Timestamp returns t in microseconds since 2000-01-01, as the protocol sends it.
func Timestamp(t time.Time) uint64 { return uint64(t.UnixMicro() - epoch) }

// instant returns the time n microseconds after epoch, clamped to the years 1970 to 9999. The greatest n means
// 'infinity', which postpones an item for ever, and the least means '-infinity', at which an item is long due. Clamping
// keeps both from overflowing, or from being mistaken for the zero time.
func instant(n int64) time.Time { return time.UnixMicro(min(max(n, -epoch), latest) + epoch).UTC() }
