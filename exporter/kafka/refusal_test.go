package kafka

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// firstBatch decodes the first batch of a produce request.
func firstBatch(t *testing.T, r kmsg.Request) (b kmsg.RecordBatch) {
	if err := b.ReadFrom(r.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records); err != nil {
		t.Error(err)
	}
	return b
}

// answerAll returns a response with one error for each partition of a produce request.
func answerAll(r kmsg.Request, code int16) *kmsg.ProduceResponse {
	response := r.ResponseKind().(*kmsg.ProduceResponse)
	for _, asked := range r.(*kmsg.ProduceRequest).Topics {
		answer := kmsg.ProduceResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID}
		for _, p := range asked.Partitions {
			answer.Partitions = append(answer.Partitions, kmsg.ProduceResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		response.Topics = append(response.Topics, answer)
	}
	return response
}

// run returns n items of one key, each following the one before.
func run(n int) []machine.Item {
	items := itemsFor(make([]int, n)...)
	for i := range items {
		items[i].Follows = int64(i)
	}
	return items
}

// A broker that has forgotten a producer takes a batch with any number. So only the exporter can keep the later batches of a run
// from passing one that is refused.
func TestOrderWithAForgottenProducer(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	e := c.exporter(t, func(s *Settings) { s.MaxMessage = 4000 })
	accept(t, e, itemsFor(0)...)
	items := run(150)
	taken := 0
	refused := false
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if !refused {
			refused = true
			time.Sleep(20 * time.Millisecond) // in which a client that doesn't wait for answers sends more
			return answerAll(r, kerr.NotEnoughReplicas.Code), nil, true
		}
		records, err := kfake.BatchRecords(firstBatch(t, r))
		if err != nil {
			t.Error(err)
		}
		for _, record := range records {
			if taken < len(items) && string(record.Value) == string(items[taken].Payload) {
				taken++
			} else if taken < len(items) {
				t.Errorf("another record has overtaken item %d", taken+1)
				break
			}
		}
		return answerAll(r, 0), nil, true
	})
	accept(t, e, items...)
}

// Older brokers refuse a producer that they have forgotten. The same call goes on under a new one.
func TestRefusedProducer(t *testing.T) {
	t.Parallel()
	for _, err := range []*kerr.Error{kerr.UnknownProducerID, kerr.OutOfOrderSequenceNumber, kerr.InvalidProducerEpoch} {
		c := newTrio(t)
		e := c.exporter(t, noRepeats)
		accept(t, e, itemsFor(0)...)
		c.refuse(err, 1)
		items := run(3)
		expectAccepted(t, e, items...)
		for _, item := range items {
			c.arrived(t, item, 1)
		}
	}
}

// While a broker throttles, weir writes nothing to it, and asks the lane to pause.
func TestQuota(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	e := c.exporter(t, noRepeats)
	accept(t, e, itemsFor(0)...)
	var requests atomic.Int64
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		requests.Add(1)
		response := answerAll(r, 0)
		response.ThrottleMillis = int32(time.Hour.Milliseconds())
		return response, nil, true
	})
	expectAccepted(t, e, itemsFor(0)...)
	for range 3 {
		o := deliver(t, e, itemsFor(0)...)[0]
		if o.Kind != exporter.Retry || o.Cost != machine.Unsent || o.Health != exporter.RateLimited || !o.All || o.Pause < time.Minute {
			t.Fatalf("got %+v", o)
		}
	}
	if n := requests.Load(); n != 1 {
		t.Errorf("the broker got %d requests, want 1", n)
	}
}

// Brokers that take no compressed batches get plain ones, from the first refusal on. Others get snappy.
func TestCompressionIsRefused(t *testing.T) {
	t.Parallel()
	for _, err := range []*kerr.Error{nil, kerr.UnsupportedForMessageFormat, kerr.UnsupportedCompressionType} {
		c := newTrio(t)
		compressed := c.Fault(kfake.Fault{
			Keys: []kmsg.Key{kmsg.Produce}, Err: err, Observe: err == nil, Count: -1,
			When: func(r kmsg.Request) bool { return firstBatch(t, r).Attributes&7 != 0 },
		})
		e := c.exporter(t, noRepeats)
		for call := range 2 {
			items := make([]machine.Item, 50)
			for i := range items {
				items[i] = newItem(fmt.Sprintf(`{"call": %d, "n": %d, "text": %q}`, call, i, strings.Repeat("a", 500)))
			}
			expectAccepted(t, e, items...)
			c.arrived(t, items[len(items)-1], 1)
			c.arrived(t, items[0], 1)
		}
		if got := compressed.Hits(); err == nil && got < 2 || err != nil && got != 1 {
			t.Errorf("%v: %d requests were compressed", err, got)
		}
	}
}
