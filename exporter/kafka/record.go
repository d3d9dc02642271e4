package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// newRecord returns the record of an item, the same for each attempt. Its time is that of the attempt: the brokers remove
// records by it, and an item may have waited for long.
func newRecord(item *machine.Item) *kgo.Record {
	r := &kgo.Record{Key: []byte(key(item)), Value: item.Payload}
	r.Headers = []kgo.RecordHeader{{Key: "weir-identifier", Value: []byte(item.Identifier())}}
	for name, value := range exporter.Headers(item) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return r
}

// key returns the key of an item's record, which decides its partition.
func key(item *machine.Item) string { return cmp.Or(item.OrderKey, item.TenantKey) }

// sizeBound returns a size that a batch with only the item's record doesn't exceed.
func sizeBound(item *machine.Item) int {
	const rest = 1024 // the batch's header, the topic's name, the identifier, the headers' names, and all lengths
	return rest + len(item.Payload) + len(key(item)) + len(item.TenantKey) + len(item.SubjectKind) + len(item.SubjectRef) + len(item.Traceparent)
}
