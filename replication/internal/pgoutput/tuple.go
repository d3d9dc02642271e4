package pgoutput

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/weir-relay/weir/machine"
)

// tuple reads the values of one version of a row into x. If a TOASTed value is sent as "unchanged", x keeps the value
// that it has. With REPLICA IDENTITY FULL, that is the value from the old row version, which was read into x first.
//
// given has a bit for each column whose value is known. tuple returns it with the bits of this row version added.
func (d *Decoder) tuple(c *reader, r *relation, x *Change, given uint) uint {
	for _, column := range c.columnsOf(r) {
		kind, value := c.value(column)
		if column == colOther || kind == 'u' || c.err != nil {
			continue
		}
		given |= 1 << column
		if kind == 'n' {
			null(c, column, x)
		} else if !d.take(column, value, x) {
			c.fail(columns[column], needs[column], fmt.Sprintf("%.60q", value))
		}
	}
	return given
}

// columnsOf reads the number of values, with which a row version begins, and returns the column of each.
func (c *reader) columnsOf(r *relation) []int {
	if n := c.uint16("number of values"); n != len(r.columns) {
		c.fail("number of values", fmt.Sprint(len(r.columns)), fmt.Sprint(n))
	}
	if c.err != nil {
		return nil
	}
	return r.columns
}

// value reads the next value of a row version, and its kind: n is NULL, u unchanged, b binary. The server sends t
// (text) for types without a binary form, which is an error unless weir ignores the column.
func (c *reader) value(column int) (kind byte, value []byte) {
	switch kind = c.uint8("kind of value"); kind {
	case 'n', 'u':
		return kind, nil
	case 'b', 't':
		value = c.next(int(int32(c.uint32("length of value"))), "value")
		if kind == 'b' || column == colOther {
			return kind, value
		}
	}
	c.fail("kind of value", "n, u or b", fmt.Sprintf("%q", kind))
	return kind, nil
}

// valueAt reads a row version and returns the value of one column, or nil if it has none.
func (c *reader) valueAt(r *relation, column int) (found []byte) {
	for _, at := range c.columnsOf(r) {
		if _, value := c.value(at); at == column {
			found = value
		}
	}
	return found
}

// null stores a NULL. Only two of the columns may be NULL.
func null(c *reader, column int, x *Change) {
	switch column {
	case colFromState:
		x.From = machine.None
	case colLeaseExpiresAt:
		x.LeaseExpiresAt = time.Time{}
	default:
		c.fail(columns[column], "a value", "NULL")
	}
}

// take stores a value in x, and reports whether it is valid.
func (d *Decoder) take(column int, b []byte, x *Change) (ok bool) {
	switch column {
	case colID:
		x.ID, ok = parseInt(b)
	case colExporter:
		x.Exporter, ok = d.names.get(b), true
	case colState:
		x.State, ok = parseState(b)
	case colFromState:
		x.From, ok = parseState(b)
	case colNextAttemptAt:
		x.NextAttemptAt, ok = parseTime(b)
	case colLeaseExpiresAt:
		x.LeaseExpiresAt, ok = parseTime(b)
	}
	return ok
}

func parseInt(b []byte) (int64, bool) {
	if len(b) != 8 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(b)), true
}

func parseTime(b []byte) (time.Time, bool) {
	n, ok := parseInt(b)
	return instant(n), ok
}

func parseState(b []byte) (machine.State, bool) {
	for _, s := range machine.States {
		if string(b) == string(s) {
			return s, true
		}
	}
	return machine.None, false
}
