package replication

import (
	"encoding/binary"
	"time"

	"github.com/weir-relay/weir/replication/internal/pgoutput"
)

// What a scripted server sends. pgoutput's own tests build every message; these are the few that a stream is made of.

type raw []byte

func (b raw) byte(v byte) raw     { return append(b, v) }
func (b raw) int32(v int) raw     { return binary.BigEndian.AppendUint32(b, uint32(v)) }
func (b raw) int64(v uint64) raw  { return binary.BigEndian.AppendUint64(b, v) }
func (b raw) bytes(v string) raw  { return append(b, v...) }
func (b raw) string(v string) raw { return b.bytes(v).byte(0) }

var commitTime = time.Date(2026, time.March, 1, 12, 0, 0, 123456000, time.UTC)

func beginMessage() raw {
	return raw{'B'}.int64(0x1_0000_0100).int64(pgoutput.Timestamp(commitTime)).int32(739)
}

func commitMessage(end LSN) raw {
	return raw{'C'}.byte(0).int64(uint64(end) - 0x30).int64(uint64(end)).int64(pgoutput.Timestamp(commitTime))
}

func deliveriesRelation() raw {
	b := raw{'R'}.int32(16411).string("weir").string("deliveries").byte('d').byte(0).byte(6)
	for _, c := range []struct {
		name string
		kind int
	}{{"id", 20}, {"exporter", 25}, {"state", 25}, {"from_state", 25}, {"next_attempt_at", 1184}, {"lease_expires_at", 1184}} {
		b = b.byte(0).string(c.name).int32(c.kind).int32(-1)
	}
	return b
}

// insertMessage is item 7 of stripe, which enters in state.
func insertMessage(state string) raw {
	return raw{'I'}.int32(16411).byte('N').byte(0).byte(6).
		byte('b').int32(8).int64(7).
		byte('b').int32(6).bytes("stripe").
		byte('b').int32(len(state)).bytes(state).
		byte('n').
		byte('b').int32(8).int64(pgoutput.Timestamp(commitTime)).
		byte('n')
}

// xlogData wraps a message for the stream.
func xlogData(sent time.Time, message raw) raw {
	return raw{'w'}.int64(0x1_0000_0100).int64(0x1_0000_0100).int64(pgoutput.Timestamp(sent)).bytes(string(message))
}

func keepaliveMessage(end LSN, sent time.Time, reply byte) raw {
	return raw{'k'}.int64(uint64(end)).int64(pgoutput.Timestamp(sent)).byte(reply)
}
