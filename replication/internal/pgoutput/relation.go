package pgoutput

import (
	"fmt"
	"slices"
	"strings"
)

// This file reads Relation messages, which describe a table's columns, and finds in them the columns that weir needs.

// Schema is the schema of the tables that are decoded.
const Schema = "weir"

const (
	// deliveries is the table whose changes become events.
	deliveries = "deliveries"
	// removals is the table in which a transaction announces how many rows of deliveries it deletes, since a Delete
	// message doesn't have the row's state. Its column removed holds {"<exporter>": {"<state>": <count>}}.
	removals = "removals"
)

// columns lists the columns of deliveries that are read.
var columns = []string{"id", "exporter", "state", "from_state", "next_attempt_at", "lease_expires_at"}

// These constants identify the columns. The first six are indexes into columns.
const (
	colID = iota
	colExporter
	colState
	colFromState
	colNextAttemptAt
	colLeaseExpiresAt
	colCount
	colOther   = -1 // published, but not read
	colRemoved = -2 // the column removed of removals
)

// types has the required type OID of those columns for which a value of another type could be misread without an error.
var types = [colCount]uint32{colID: 20, colNextAttemptAt: 1184, colLeaseExpiresAt: 1184}

// needs describes the values of each column, for errors.
var needs = [colCount]string{
	colID:             "a bigint",
	colState:          "a state of this weir's machine",
	colFromState:      "a state of this weir's machine",
	colNextAttemptAt:  "a timestamptz",
	colLeaseExpiresAt: "a timestamptz",
}

// Columns returns the columns that a publication must have, as table.column.
func Columns() []string {
	all := []string{removals + ".removed"}
	for _, column := range columns {
		all = append(all, deliveries+"."+column)
	}
	return all
}

// relation describes a table as the latest Relation message does.
type relation struct {
	oid      uint32
	foreign  bool  // not deliveries: its changes tell nothing about items
	removals bool  // its inserts announce deletions
	columns  []int // the column at each position of a tuple
}

// relation reads a Relation message. It finds the columns by name, so their order doesn't matter, and there may be more
// of them.
func (c *reader) relation() (oid uint32, r *relation) {
	oid = c.uint32("relation")
	name := c.text("schema") + "." + c.text("table")
	c.uint8("replica identity")
	r = &relation{oid: oid, foreign: name != Schema+"."+deliveries, removals: name == Schema+"."+removals}
	for range c.uint16("number of columns") {
		c.uint8("column flags")
		column := r.columnOf(c.text("column name"))
		if kind := c.uint32("column type"); column >= 0 && types[column] != 0 && types[column] != kind {
			c.fail(columns[column], needs[column], fmt.Sprintf("type %d", kind))
		}
		c.uint32("column modifier")
		if c.err != nil {
			return 0, nil
		}
		r.columns = append(r.columns, column)
	}
	c.end()
	for column, name := range columns {
		if !r.foreign && !slices.Contains(r.columns, column) {
			c.fail("columns", strings.Join(columns, ", "), "no "+name)
		}
	}
	return oid, r
}

func (r *relation) columnOf(name string) int {
	switch {
	case r.removals && name == "removed":
		return colRemoved
	case r.foreign:
		return colOther
	}
	return slices.Index(columns, name) // -1 is colOther
}

// insert reads an Insert message. It returns the row's table if that isn't weir's, and otherwise nil.
func (d *Decoder) insert(c *reader) (foreign *relation) {
	switch r := d.known(c); {
	case c.err != nil:
	case r.removals:
		c.marker('N')
		d.announcement(c, r)
	case !r.foreign:
		c.marker('N')
		complete(c, d.tuple(c, r, d.add(Insert), 0))
		c.end()
	default:
		return r
	}
	return nil
}

func (d *Decoder) update(c *reader) {
	r := d.known(c)
	if c.err != nil || r.foreign {
		return
	}
	x, given := d.add(Update), uint(0)
	switch kind := c.uint8("kind of row version"); kind {
	case 'N':
	case 'K':
		c.valueAt(r, colID)
		c.marker('N')
	case 'O':
		given = d.tuple(c, r, x, 0)
		c.marker('N')
	default:
		c.fail("kind of row version", "K, O or N", fmt.Sprintf("%q", kind))
	}
	complete(c, d.tuple(c, r, x, given))
	c.end()
}

// delete reads a Delete message. It reads only the id, since the message may have no other column.
func (d *Decoder) delete(c *reader) {
	r := d.known(c)
	if c.err != nil || r.foreign {
		return
	}
	if kind := c.uint8("kind of row version"); c.err == nil && kind != 'K' && kind != 'O' {
		c.fail("kind of row version", "K or O", fmt.Sprintf("%q", kind))
	}
	id := c.valueAt(r, colID)
	c.end()
	if c.err != nil {
		return
	}
	if x := d.add(Delete); !d.take(colID, id, x) {
		c.fail(columns[colID], needs[colID], fmt.Sprintf("%.60q", id))
	}
}

func (d *Decoder) truncate(c *reader) {
	n := c.uint32("number of relations")
	c.uint8("options")
	for i := uint32(0); i < n && c.err == nil; i++ {
		if r := d.known(c); c.err == nil && !r.foreign {
			d.add(Truncate)
		}
	}
	c.end()
}

// marker reads the byte before a row version, and fails unless it is want.
func (c *reader) marker(want byte) {
	if got := c.uint8("kind of row version"); c.err == nil && got != want {
		c.fail("kind of row version", string(rune(want)), fmt.Sprintf("%q", got))
	}
}

// complete fails unless given, the result of Decoder.tuple, has the bit of every column.
func complete(c *reader, given uint) {
	for column, name := range columns {
		if given&(1<<column) == 0 {
			c.fail(name, "a value", "one marked unchanged, without the old row version")
		}
	}
}
