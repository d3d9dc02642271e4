// Package inserted collects from the replication stream the primary keys of the rows that an application has inserted
// into its outbox tables.
//
//	stream ──messages──▶ Feed ──whole transactions, in the order of their commits──▶ a List for each table
//
// A List has no gap within one epoch. Whatever may leave a row out begins a new epoch: a new stream, another table, too
// many rows, or a key that can't be read. The reader then has to search the table.
//
// See https://www.postgresql.org/docs/current/protocol-logicalrep-message-formats.html.
package inserted

import (
	"encoding/binary"
	"slices"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgtype"
)

// Feed reads the messages of one stream after the other. Make all its lists before the first.
type Feed struct {
	lists     []*List
	types     *pgtype.Map
	relations map[uint32]*pglogrepl.RelationMessage
	xid       uint32 // of the open transaction
}

// NewFeed returns a feed without lists.
func NewFeed() *Feed {
	return &Feed{types: pgtype.NewMap(), relations: map[uint32]*pglogrepl.RelationMessage{}}
}

// NewList returns a list that watches no table yet. The feed calls wake after a commit has changed the list.
func (f *Feed) NewList(wake func()) *List {
	l := &List{wake: wake}
	f.lists = append(f.lists, l)
	return l
}

// Message is for replication.Config.OnMessage.
func (f *Feed) Message(message []byte) {
	if len(message) == 0 {
		for _, l := range f.lists {
			l.interrupt()
		}
		return
	}
	body := message[1:]
	switch pglogrepl.MessageType(message[0]) {
	case pglogrepl.MessageTypeRelation:
		var relation pglogrepl.RelationMessage
		if err := relation.Decode(body); err != nil {
			relation.Columns = nil // so no key can be read
		}
		f.relations[binary.BigEndian.Uint32(body)] = &relation
	case pglogrepl.MessageTypeBegin:
		f.xid = binary.BigEndian.Uint32(body[16:]) // after the LSN and the time
	case pglogrepl.MessageTypeInsert:
		for _, l := range f.lists {
			l.add(binary.BigEndian.Uint32(body), func(columns []string) []string { return f.key(body, columns) })
		}
	case pglogrepl.MessageTypeCommit:
		for _, l := range f.lists {
			l.commit(f.xid)
		}
	}
}

// key returns some columns of an Insert message as texts, or nil if it can't read them all.
func (f *Feed) key(body []byte, columns []string) []string {
	var insert pglogrepl.InsertMessage
	if err := insert.Decode(body); err != nil {
		return nil
	}
	described := f.relations[insert.RelationID].Columns
	var key []string
	for _, name := range columns {
		at := slices.IndexFunc(described, func(c *pglogrepl.RelationMessageColumn) bool { return c.Name == name })
		if at < 0 || at >= len(insert.Tuple.Columns) {
			return nil
		}
		text, ok := f.text(described[at].DataType, insert.Tuple.Columns[at])
		if !ok {
			return nil
		}
		key = append(key, text)
	}
	return key
}

// keyTypes are the types whose values pgx turns into texts without a loss.
var keyTypes = []uint32{
	pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.UUIDOID, pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID,
	pgtype.ByteaOID, pgtype.DateOID, pgtype.TimestampOID, pgtype.TimestamptzOID,
}

func (f *Feed) text(oid uint32, column *pglogrepl.TupleDataColumn) (string, bool) {
	known, ok := f.types.TypeForOID(oid)
	if !ok || !slices.Contains(keyTypes, oid) || column.DataType != pglogrepl.TupleDataTypeBinary {
		return "", false
	}
	value, err := known.Codec.DecodeValue(f.types, oid, pgtype.BinaryFormatCode, column.Data)
	if err != nil {
		return "", false
	}
	text, err := f.types.Encode(oid, pgtype.TextFormatCode, value, nil)
	return string(text), err == nil
}
