package kafka

import (
	"cmp"
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/machine"
)

// newRecord returns the record of an item, the same for each attempt. Its time is that of the attempt: the brokers remove
// records by it, and an item may have waited for long.
func newRecord(item *machine.Item, m *envelope.Message) *kgo.Record {
	r := &kgo.Record{Key: []byte(key(item)), Value: m.Body}
	r.Headers = []kgo.RecordHeader{{Key: "weir-identifier", Value: []byte(item.Identifier())}}
	for name, value := range exporter.Headers(item) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	for _, h := range m.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Name, Value: []byte(h.Value)})
	}
	return r
}

// key returns the key of an item's record, which decides its partition.
func key(item *machine.Item) string { return cmp.Or(item.OrderKey, item.TenantKey) }

// sizeBound returns a size that a batch with only the item's record doesn't exceed.
func sizeBound(item *machine.Item, m *envelope.Message) int {
	const rest = 1024 // the batch's header, the topic's name, the identifier, the headers' names, and all lengths
	size := rest + len(m.Body) + len(key(item)) + len(item.TenantKey) + len(item.SubjectKind) + len(item.SubjectRef) + len(item.Traceparent)
	for _, h := range m.Headers {
		size += len(h.Name) + len(h.Value) + 2*binary.MaxVarintLen32
	}
	return size
}
