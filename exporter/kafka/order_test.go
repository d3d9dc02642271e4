package kafka

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// twoRuns returns two runs of n items each, in turns. The item at the place bad has size bytes that can't be compressed.
func twoRuns(n, bad, size int) []machine.Item {
	items := make([]machine.Item, 2*n)
	for i := range items {
		noise := ""
		for i == bad && len(noise) < size {
			noise += fmt.Sprintf("%x", sha256.Sum256([]byte(noise)))
		}
		items[i] = newItem(fmt.Sprintf(`{"n": %d, "noise": %q}`, i, noise))
		items[i].ID, items[i].Follows, items[i].OrderKey = int64(i+1), int64(max(i-1, 0)), fmt.Sprint("key", i%2)
	}
	return items
}

// If a record in the middle of a run is refused, those before it arrive once and in order, and none behind it does. Another
// run in the same batch arrives whole.
func TestFailureInARun(t *testing.T) {
	const n, bad = 20, 14
	for name, limit := range map[string]int64{"by the brokers": 1 << 20, "by the client": 5000} {
		for _, used := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", used producer ", used), func(t *testing.T) {
				c := newFake(t, kfake.BrokerConfigs(map[string]string{"message.max.bytes": "5000"}))
				s := c.settings()
				s.MaxMessage = limit
				e := connect(t, s)
				if used {
					deliver(t, e, newItem(`"before"`))
				}
				items := twoRuns(n, bad, 20_000)
				outcomes := deliver(t, e, items...)
				marker := newItem(`"after"`) // the topic has one partition, so all before it has been read when it has
				deliver(t, e, marker)
				c.arrived(t, marker, 1)
				for i, o := range outcomes {
					records := c.read(items[i].Identifier())
					switch {
					case i == bad:
						if o.Kind != exporter.Rejected || len(records) > 0 {
							t.Errorf("the bad item: got %+v, %d records", o, len(records))
						}
					case i > bad && i%2 == bad%2:
						if o != exporter.Behind() || len(records) > 0 {
							t.Errorf("item %d: got %+v, %d records", i, o, len(records))
						}
					case o.Kind != exporter.Accepted || len(records) != 1:
						t.Fatalf("item %d: got %+v, %d records", i, o, len(records))
					case i >= 2 && records[0].Offset < c.read(items[i-2].Identifier())[0].Offset:
						t.Errorf("item %d has overtaken the one before it", i)
					}
				}
			})
		}
	}
}

// A run of several batches stops at the one that fails, although the brokers would take the next.
func TestFailedBatchInARun(t *testing.T) {
	c := newFake(t)
	s := c.settings()
	s.MaxMessage = 2000
	e := connect(t, s)
	deliver(t, e, newItem(`"before"`))
	requests := 0
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		if requests++; requests != 2 {
			return nil, nil, false
		}
		request := r.(*kmsg.ProduceRequest)
		response := request.ResponseKind().(*kmsg.ProduceResponse)
		response.Topics = []kmsg.ProduceResponseTopic{{
			Topic: request.Topics[0].Topic, TopicID: request.Topics[0].TopicID,
			Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.TopicAuthorizationFailed.Code}},
		}}
		return response, nil, true
	})
	items := twoRuns(50, -1, 0)
	outcomes := deliver(t, e, items...)
	marker := newItem(`"after"`)
	deliver(t, e, marker)
	c.arrived(t, marker, 1)
	failed := false
	for i, o := range outcomes {
		failed = failed || o.Kind != exporter.Accepted
		if records := c.count(items[i].Identifier()); failed && (o.Kind != exporter.Retry || records > 0) || !failed && records != 1 {
			t.Errorf("item %d: got %+v, %d records", i, o, records)
		}
	}
	if !failed || outcomes[0].Kind != exporter.Accepted {
		t.Errorf("want a failure in the middle, got %+v first and %+v last", outcomes[0], outcomes[len(outcomes)-1])
	}
}
