package kafka

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/machine"
)

// batch is the records that one round sends to a partition, and what has become of them.
type batch struct {
	partition partition
	trial     bool  // the partition has trouble, so the batch has a single record
	full      bool  // it takes no more records
	items     []int // their places in the call
	records   []byte

	sealed     []byte // as it is sent, the same for each try; nil before the first
	compressed bool

	leader   *broker // of the last try; nil if there was none
	err      error   // of the last try; nil if the batch is stored
	left     bool    // the last try has begun to leave
	doubtful bool    // some try may have been stored
}

// These are places in the header of a batch, by the section "Record Batch" of Kafka's documentation.
const (
	lengthEnd   = 12 // the length counts what follows it
	checksumEnd = 21 // the checksum covers what follows it
	headerSize  = 61
)

// framingSize bounds what a request adds to a batch, besides the topic's name.
const framingSize = 64

// encode returns the record of an item as the batch's next one.
func (b *batch) encode(item *machine.Item, m *envelope.Message) []byte {
	r := newRecord(item, m)
	r.OffsetDelta = int32(len(b.items))
	fields := r.AppendTo(make([]byte, 0, len(m.Body)+512))[1:] // without the length, which is still 0
	return append(binary.AppendVarint(nil, int64(len(fields))), fields...)
}

// seal encodes the batch under the producer's next number. compressor may be nil.
//
// The records' time is that of the attempt: the brokers remove records by it, and an item may have waited for long.
func (b *batch) seal(p *producer, compressor kgo.Compressor) {
	now := time.Now().UnixMilli()
	encoded := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1,
		Magic:                2,
		LastOffsetDelta:      int32(len(b.items) - 1),
		FirstTimestamp:       now,
		MaxTimestamp:         now,
		ProducerID:           p.id,
		ProducerEpoch:        p.epoch,
		FirstSequence:        p.sequences[b.partition],
		NumRecords:           int32(len(b.items)),
		Records:              b.records,
	}
	if compressor != nil {
		smaller, codec := compressor.Compress(new(bytes.Buffer), b.records)
		b.compressed = codec > kgo.CodecNone && len(smaller) < len(b.records)
		if b.compressed {
			encoded.Records = smaller
			encoded.Attributes = int16(codec)
		}
	}
	size := headerSize + len(encoded.Records)
	encoded.Length = int32(size - lengthEnd)
	b.sealed = encoded.AppendTo(make([]byte, 0, size))
	checksum := crc32.Checksum(b.sealed[checksumEnd:], crc32.MakeTable(crc32.Castagnoli))
	binary.BigEndian.PutUint32(b.sealed[checksumEnd-crc32.Size:], checksum)
}

// newRecord returns the record of an item, the same for each attempt.
func newRecord(item *machine.Item, m *envelope.Message) kmsg.Record {
	r := kmsg.Record{Key: key(item), Value: m.Body, Headers: make([]kmsg.Header, 0, 6+len(m.Headers))}
	r.Headers = append(r.Headers, kmsg.Header{Key: "weir-identifier", Value: []byte(item.Identifier())})
	for name, value := range exporter.Headers(item) {
		r.Headers = append(r.Headers, kmsg.Header{Key: name, Value: []byte(value)})
	}
	for _, h := range m.Headers {
		r.Headers = append(r.Headers, kmsg.Header{Key: h.Name, Value: []byte(h.Value)})
	}
	return r
}

// key returns the key of an item's record, which decides its partition.
func key(item *machine.Item) []byte { return []byte(cmp.Or(item.OrderKey, item.TenantKey)) }
