package kafka

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
)

// trio is three brokers in this process, each behind a proxy. Its topic has six partitions, and broker n leads n and n+3.
type trio struct {
	*kfake.Cluster
	*contents
	proxies []*proxy.Proxy
	edit    atomic.Pointer[func(*kmsg.MetadataResponseTopic)]
}

func newTrio(t *testing.T, options ...kfake.Opt) *trio {
	t.Helper()
	brokers, err := kfake.NewCluster(append(options, kfake.NumBrokers(3), kfake.SeedTopics(6, topic))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(brokers.Close)
	c := &trio{Cluster: brokers}
	for p := range int32(6) {
		c.move(t, p, p%3)
	}
	for _, address := range c.ListenAddrs() {
		p, err := proxy.New(address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Close)
		c.proxies = append(c.proxies, p)
	}
	c.contents = follow(t, kgo.SeedBrokers(c.ListenAddrs()...), kgo.ConsumeTopics(topic), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.FetchMaxWait(50*time.Millisecond))
	c.awaitReader(t)
	c.controlMetadata(t)
	return c
}

// awaitReader returns when the reader knows the true metadata.
func (c *trio) awaitReader(t *testing.T) {
	fetches := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Observe: true, Count: -1})
	defer fetches.Remove()
	if err := fetches.Wait(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
}

func (c *trio) move(t *testing.T, partition, broker int32) {
	t.Helper()
	if err := c.MoveTopicPartition(topic, partition, broker); err != nil {
		t.Fatal(err)
	}
}

// editMetadata makes the brokers say other things of each topic than are true. nil ends that.
func (c *trio) editMetadata(edit func(*kmsg.MetadataResponseTopic)) { c.edit.Store(&edit) }

// leaderless takes a partition's leader away, until the returned function is called.
func (c *trio) leaderless(partition int32) (end func()) {
	c.editMetadata(func(found *kmsg.MetadataResponseTopic) {
		found.Partitions[partition].Leader = -1
		found.Partitions[partition].ErrorCode = kerr.LeaderNotAvailable.Code
	})
	fault := c.refuse(kerr.NotLeaderForPartition, -1, partition)
	return func() {
		fault.Remove()
		c.editMetadata(nil)
	}
}

// refuse answers so many produce requests for the partitions with an error. -1 is all.
func (c *trio) refuse(err *kerr.Error, requests int, partitions ...int32) *kfake.FaultHandle {
	return c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Partitions: partitions, Err: err, Count: requests})
}

func (c *trio) controlMetadata(t *testing.T) {
	var brokers []kmsg.MetadataResponseBroker
	for id, address := range c.ListenAddrs() {
		host, port, _ := net.SplitHostPort(address)
		number, err := strconv.Atoi(port)
		if err != nil {
			t.Fatal(err)
		}
		brokers = append(brokers, kmsg.MetadataResponseBroker{NodeID: int32(id), Host: host, Port: int32(number)})
	}
	c.ControlKey(int16(kmsg.Metadata), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		edit := c.edit.Load()
		if edit == nil || *edit == nil {
			return nil, nil, false
		}
		response := r.ResponseKind().(*kmsg.MetadataResponse)
		response.Brokers = brokers
		for _, asked := range r.(*kmsg.MetadataRequest).Topics {
			if asked.Topic == nil {
				return nil, nil, false // the reader asks by id
			}
			found := kmsg.NewMetadataResponseTopic()
			found.Topic = asked.Topic
			c.SleepControl(func() { // the brokers answer nothing while a control runs
				found.TopicID = c.TopicInfo(*asked.Topic).TopicID
				for _, p := range c.PartitionInfos(*asked.Topic) {
					all := []int32{0, 1, 2}
					found.Partitions = append(found.Partitions, kmsg.MetadataResponseTopicPartition{
						Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.Epoch, Replicas: all, ISR: all,
					})
				}
			})
			slices.SortFunc(found.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition - b.Partition) })
			(*edit)(&found)
			response.Topics = append(response.Topics, found)
		}
		return response, nil, true
	})
}

// exporter returns an exporter with default settings and the changes, whose connections lead through the proxies.
func (c *trio) exporter(t *testing.T, changes ...func(*Settings)) *Exporter {
	addresses := c.ListenAddrs()
	s := Defaults()
	s.Brokers = addresses
	s.Topic = topic
	for _, change := range changes {
		change(s)
	}
	e := connect(t, s)
	e.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, c.proxies[slices.Index(addresses, address)].Address())
	}
	return e
}

func noRepeats(s *Settings) { s.Repeat = false }

// freeze lets a broker take connections and answer nothing, until thaw is called.
func (c *trio) freeze(broker int) (thaw func()) {
	return c.proxies[broker].Put(proxy.Harm{Hold: true}, proxy.ToServer, proxy.ToClient)
}

// partitionOf returns the partition that Java's clients choose for a key.
func partitionOf(key string, partitions int) int {
	return kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(&kgo.Record{Key: []byte(key)}, partitions)
}

// itemsFor returns a new item for each of the partitions, of six.
func itemsFor(partitions ...int) []machine.Item {
	items := make([]machine.Item, len(partitions))
	for i, p := range partitions {
		items[i] = newItem(fmt.Sprintf(`{"id": %q}`, rand.Text()))
		items[i].ID = int64(i + 1)
		for n := 0; n == 0 || partitionOf(items[i].OrderKey, 6) != p; n++ {
			items[i].OrderKey = fmt.Sprint("key-", n)
		}
	}
	return items
}

func itemForEach() []machine.Item { return itemsFor(0, 1, 2, 3, 4, 5) }

// accept delivers items again and again, until each is accepted.
func accept(t *testing.T, e *Exporter, items ...machine.Item) {
	t.Helper()
	pgtest.Eventually(t, time.Minute, func() error {
		var open []machine.Item
		var failure error
		for i, o := range deliver(t, e, items...) {
			switch o.Kind {
			case exporter.Accepted:
			case exporter.Retry:
				open = append(open, items[i])
				failure = fmt.Errorf("got %+v", o)
			default:
				t.Fatalf("item %d: got %+v", i, o)
			}
		}
		items = open
		return failure
	})
}

// expectAccepted checks that one call delivers all items.
func expectAccepted(t *testing.T, e *Exporter, items ...machine.Item) {
	t.Helper()
	for i, o := range deliver(t, e, items...) {
		if o.Kind != exporter.Accepted {
			t.Fatalf("item %d: got %+v, want it accepted", i, o)
		}
	}
}

// waits reports whether an outcome hands an item back for a moment, without an attempt, and without pausing the lane.
func waits(o exporter.Outcome) bool {
	return o.Kind == exporter.Retry && o.Cost == machine.Unsent && o.Health == exporter.Busy && o.After > 0 && o.After <= time.Second
}
