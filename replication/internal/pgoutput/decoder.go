package pgoutput

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/weir-relay/weir/machine"
)

// Decoder turns the messages of one stream (protocol version 1, binary values) into events.
//
// Each START_REPLICATION needs a new Decoder, since the server then describes every relation again.
type Decoder struct {
	relations map[uint32]*relation
	names     names
	open      bool // between Begin and Commit

	// changes backs Event.Changes, and is reused for every message.
	changes []Change
}

// NewDecoder returns the decoder for a new stream.
func NewDecoder() *Decoder {
	return &Decoder{relations: map[uint32]*relation{}, names: names{}, changes: make([]Change, 0, 8)}
}

// InTransaction reports whether a transaction has begun and not ended.
func (d *Decoder) InTransaction() bool { return d.open }

// EventKind is the kind of an Event.
type EventKind uint8

// The kinds of events.
const (
	NoEvent EventKind = iota // nothing for the handler: Relation, Type, Origin, Message, or another table's update or delete
	BeginEvent
	ChangeEvent
	CommitEvent
	ForeignEvent // an insert into a table that isn't weir's
)

// Event is the content of a message. It is valid until the next Decode.
type Event struct {
	Kind    EventKind
	Commit  time.Time     // begin, commit: by the server's clock
	End     pglogrepl.LSN // commit: where the transaction's record ends
	Changes []Change      // change: one, or several for an insert into weir.removals
	Table   uint32        // foreign: the table's OID
}

// known returns the relation that the next field names, or fails if the server hasn't described it.
func (d *Decoder) known(c *reader) *relation {
	oid := c.uint32("relation")
	r := d.relations[oid]
	if c.err == nil && r == nil {
		c.fail("relation", "a Relation message before it", fmt.Sprintf("unknown relation %d", oid))
	}
	return r
}

// add appends a change of the given kind and returns it.
func (d *Decoder) add(kind Kind) *Change {
	d.changes = append(d.changes, Change{Kind: kind})
	return &d.changes[len(d.changes)-1]
}

// names interns the exporters' names, so that decoding a change needn't allocate a string.
type names map[string]string

// namesLimit bounds the memory, since producers choose the names.
const namesLimit = 1024

func (n names) get(b []byte) string {
	if s, ok := n[string(b)]; ok {
		return s
	}
	s := string(b)
	if len(n) < namesLimit {
		n[s] = s
	}
	return s
}

var messages = map[byte]string{
	'B': "Begin", 'C': "Commit", 'I': "Insert", 'U': "Update", 'D': "Delete", 'T': "Truncate",
	'R': "Relation", 'Y': "Type", 'O': "Origin", 'M': "Message",
}

// Decode reads one message. The error is a *DecodeError.
func (d *Decoder) Decode(b []byte) (Event, error) {
	c := &reader{b: b}
	kind := c.uint8("type")
	e := d.message(c, kind)
	if c.err != nil {
		if c.err.Message = messages[kind]; c.err.Message == "" {
			c.err.Message = "message"
		}
		return Event{}, c.err
	}
	return e, nil
}

func (d *Decoder) message(c *reader, kind byte) Event {
	d.changes = d.changes[:0]
	switch kind {
	case 'B':
		return d.begin(c)
	case 'C':
		return d.commit(c)
	case 'I':
		if foreign := d.insert(c); foreign != nil {
			return Event{Kind: ForeignEvent, Table: foreign.oid}
		}
	case 'U':
		d.update(c)
	case 'D':
		d.delete(c)
	case 'T':
		d.truncate(c)
	case 'R':
		if oid, r := c.relation(); c.err == nil {
			d.relations[oid] = r
		}
	case 'Y', 'O', 'M':
		// These are ignored. Type describes a type that isn't built in, and weir reads no such column. Origin tells
		// where a replicated transaction came from, but its changes count like any others. Any role may emit a Message,
		// so weir doesn't trust one.
	default:
		c.fail("type", "one of B C I U D T M R Y O", fmt.Sprintf("%q", kind))
	}
	if len(d.changes) == 0 {
		return Event{}
	}
	if !d.open {
		c.fail("order", "Begin before it", "no open transaction")
	}
	return Event{Kind: ChangeEvent, Changes: d.changes}
}

func (d *Decoder) begin(c *reader) Event {
	c.int64("final LSN")
	commit := c.int64("commit time")
	c.uint32("xid")
	c.end()
	if d.open {
		c.fail("order", "Commit before it", "an open transaction")
	}
	d.open = c.err == nil
	return Event{Kind: BeginEvent, Commit: instant(commit)}
}

func (d *Decoder) commit(c *reader) Event {
	c.uint8("flags")
	c.int64("commit LSN")
	end := c.int64("end LSN")
	commit := c.int64("commit time")
	c.end()
	if !d.open {
		c.fail("order", "Begin before it", "no open transaction")
	}
	d.open = false
	return Event{Kind: CommitEvent, Commit: instant(commit), End: pglogrepl.LSN(end)}
}

// announcement reads an insert into weir.removals, and adds a Removed or Packed change for each exporter and state in
// it.
func (d *Decoder) announcement(c *reader, r *relation) {
	content := c.valueAt(r, colRemoved)
	c.end()
	if c.err != nil {
		return
	}
	var removed map[string]map[machine.State]int64
	text, ok := bytes.CutPrefix(content, []byte{1}) // the version of jsonb's binary form
	if !ok || json.Unmarshal(text, &removed) != nil {
		c.fail("removed", `the jsonb {"<exporter>": {"<state>": <count>}}`, fmt.Sprintf("%.60q", content))
		return
	}
	for _, exporter := range slices.Sorted(maps.Keys(removed)) {
		d.removed(c, exporter, removed[exporter])
	}
}

func (d *Decoder) removed(c *reader, exporter string, counts map[machine.State]int64) {
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		count := counts[key]
		name, packed := strings.CutPrefix(string(key), "packed_")
		state := machine.State(name)
		switch {
		case state.Index() < 0:
			c.fail("state", needs[colState], fmt.Sprintf("%.60q", string(state)))
		case packed:
			x := d.add(Packed)
			x.Exporter = exporter
			x.State = state
			x.Count = count
		case count < 0:
			c.fail("count", "0 or more", fmt.Sprint(count))
		case count > 0:
			x := d.add(Removed)
			x.Exporter, x.State, x.Count = exporter, state, count
		}
	}
}
