package kafka

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/exportertest"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/kafkatest"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// apache is a cluster of Apache Kafka.
type apache struct{ *kafkatest.Cluster }

// What the brokers in this process show also holds for Apache Kafka. The full run has three brokers, and breaks them.
func TestRealBroker(t *testing.T) {
	pgtest.Long(t)
	c := apache{kafkatest.Start(t, effort.Pick(1, 3), "producer.id.expiration.check.interval.ms=200")}
	t.Run("conformance", c.conformance)
	t.Run("one bad record", c.oneBadRecord)
	t.Run("check", c.check)
	t.Run("new topics", c.newTopics)
	t.Run("more partitions", c.morePartitions)
	t.Run("forgotten producer", c.forgottenProducer)
	t.Run("token file", c.tokenFile)
	t.Run("quota", c.quota)
	if len(c.Brokers) == 3 {
		t.Run("failures", c.failures)
	}
}

// A new cluster at the same address gives the lane's producer id to another lane.
func TestReplacedApacheCluster(t *testing.T) {
	pgtest.Long(t)
	c := apache{kafkatest.Start(t, 1)}
	c.CreateTopic(t, topic, kafkatest.Topic{})
	e := c.exporter(t, topic, noRepeats)
	accept(t, e, itemsFor(0)...)

	c.Replace(t)
	c.CreateTopic(t, topic, kafkatest.Topic{})
	other := c.exporter(t, topic)
	for range 5 {
		accept(t, other, itemsFor(0)...)
	}
	for range 6 {
		accept(t, e, itemsFor(0)...)
	}
	if got := len(c.Records(t, topic)); got != 11 {
		t.Errorf("the topic has %d of 11 accepted items", got)
	}
}

// create creates a topic, and returns its name.
func (c apache) create(t *testing.T, topic kafkatest.Topic) string {
	name := "weir-test-" + rand.Text()
	c.CreateTopic(t, name, topic)
	return name
}

func (c apache) follow(t *testing.T, topic string) *contents {
	return follow(t, kgo.SeedBrokers(c.Addresses()...), kgo.ConsumeTopics(topic))
}

func (c apache) exporter(t *testing.T, topic string, changes ...func(*Settings)) *Exporter {
	s := Defaults()
	s.Brokers = c.Addresses()
	s.Topic = topic
	for _, change := range changes {
		change(s)
	}
	return connect(t, s)
}

// noise returns a payload of about so many bytes, of which compression leaves at least half.
func noise(size int) string {
	bytes := make([]byte, size/2)
	rand.Read(bytes)
	return `"` + hex.EncodeToString(bytes) + `"`
}

func (c apache) conformance(t *testing.T) {
	name := c.create(t, kafkatest.Topic{Replicas: [][]int32{{0}}})
	read := c.follow(t, name)
	exportertest.Run(t, func(*testing.T) exportertest.Destination {
		return exportertest.Destination{
			Address: c.Brokers[0].Address,
			New: func(t *testing.T, address string) exporter.Exporter {
				e := c.exporter(t, name)
				e.dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
					return new(net.Dialer).DialContext(ctx, network, address)
				}
				return e
			},
			Arrived:  read.count,
			Position: read.offset,
			Refused:  `"` + strings.Repeat("x", 1<<20) + `"`,
		}
	})
}

func (c apache) oneBadRecord(t *testing.T) {
	name := c.create(t, kafkatest.Topic{Settings: map[string]string{"max.message.bytes": "5000"}})
	oneBadRecord(t, c.exporter(t, name), c.follow(t, name))
}

func (c apache) check(t *testing.T) {
	name := c.create(t, kafkatest.Topic{})
	for name, want := range map[string]string{name: "a single replica", name + "-missing": "UNKNOWN_TOPIC_OR_PARTITION"} {
		pgtest.Eventually(t, time.Minute, func() error { // a broker that leads nothing of the topic may hear of it later
			if got := c.exporter(t, name).Check(t.Context())[0]; !strings.Contains(got.What, want) {
				return fmt.Errorf("got %+v, want %q", got, want)
			}
			return nil
		})
	}
}

// newTopics sends an item as soon as the controller has confirmed its topic.
func (c apache) newTopics(t *testing.T) {
	var kinds []string
	for n := range effort.Pick(5, 20) {
		kinds = append(kinds, fmt.Sprint("kind", n))
	}
	e := c.exporter(t, "new.{kind}", func(s *Settings) { s.Kinds = kinds })
	for _, item := range ofKinds("new", kinds...) {
		c.BeginTopic(t, "new."+item.SubjectKind, kafkatest.Topic{})
		accept(t, e, item)
	}
}

func (c apache) morePartitions(t *testing.T) {
	name := c.create(t, kafkatest.Topic{Partitions: 2})
	e := c.exporter(t, name)
	var sent []string
	send := func() {
		item := movingItem()
		accept(t, e, item)
		sent = append(sent, item.Identifier())
	}
	send()
	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: 6}}
	grown, err := grow.RequestWith(t.Context(), c.Client(t))
	if err != nil || grown.Topics[0].ErrorCode != 0 {
		t.Fatal(grown, err)
	}
	// Long enough for two readings of the metadata.
	for end := time.Now().Add(11 * time.Second); time.Now().Before(end); <-time.After(100 * time.Millisecond) {
		send()
	}
	send()
	partitions := map[string]int32{}
	for _, r := range c.Records(t, name) {
		partitions[header(r, "weir-identifier")] = r.Partition
	}
	var way []int32
	for _, identifier := range sent {
		way = append(way, partitions[identifier])
	}
	if way = slices.Compact(way); !slices.Equal(way, []int32{0, 4}) {
		t.Errorf("the key went to the partitions %v, want 0 and then 4", way)
	}
}

// forgottenProducer sends a run of several batches, of which the brokers refuse the first, after they have forgotten the producer.
func (c apache) forgottenProducer(t *testing.T) {
	name := c.create(t, kafkatest.Topic{Replicas: [][]int32{{0}}, Settings: map[string]string{"max.message.bytes": "10000"}})
	e := c.exporter(t, name, func(s *Settings) { s.MaxMessage = 20_000 })
	accept(t, e, itemsFor(0)...)
	c.setBrokers(t, "producer.id.expiration.ms", "1")
	admin := c.Client(t)
	pgtest.Eventually(t, time.Minute, func() bool {
		describe := kmsg.NewPtrDescribeProducersRequest()
		describe.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: name, Partitions: []int32{0}}}
		found, err := describe.RequestWith(t.Context(), admin)
		return err == nil && len(found.Topics[0].Partitions[0].ActiveProducers) == 0
	})
	c.setBrokers(t, "producer.id.expiration.ms", "86400000")

	items := run(150)
	items[1].Payload = []byte(noise(19_000))
	for i, o := range deliver(t, e, items...) {
		if i == 0 && o.Kind != exporter.Accepted || i == 1 && o.Kind != exporter.Rejected || i > 1 && o != exporter.Behind() {
			t.Fatalf("item %d: got %+v", i+1, o)
		}
	}
	if got := len(c.Records(t, name)); got != 2 {
		t.Errorf("the topic has %d records, want only the 2 before the refused one", got)
	}
}

func (c apache) setBrokers(t *testing.T, setting, value string) {
	t.Helper()
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: setting, Value: &value}},
	}}
	altered, err := alter.RequestWith(t.Context(), c.Client(t))
	if err == nil {
		err = kerr.ErrorForCode(altered.Resources[0].ErrorCode)
	}
	if err != nil {
		t.Fatalf("set %s: %v", setting, err)
	}
}

// quota sends more than a quota allows. Each item arrives once, and the only failures are requests to slow down.
func (c apache) quota(t *testing.T) {
	name := c.create(t, kafkatest.Topic{Replicas: [][]int32{{0}}})
	e := c.exporter(t, name, noRepeats)
	c.setQuota(t, kmsg.AlterClientQuotasRequestEntryOp{Key: "producer_byte_rate", Value: 20_000})
	defer c.setQuota(t, kmsg.AlterClientQuotasRequestEntryOp{Key: "producer_byte_rate", Remove: true})
	accepted := 0
	for pauses := 0; pauses < 2; {
		o := deliver(t, e, newItem(noise(50_000)))[0]
		switch {
		case o.Kind == exporter.Accepted && accepted < 1000:
			accepted++
		case o.Kind == exporter.Retry && o.Health == exporter.RateLimited && o.Cost == machine.Unsent:
			pauses++
			t.Logf("after %d items: %s", accepted, o.Detail)
			<-time.After(min(o.Pause, 5*time.Second))
		default:
			t.Fatalf("after %d items: got %+v", accepted, o)
		}
	}
	if got := len(c.Records(t, name)); got != accepted {
		t.Errorf("the topic has %d records of %d items", got, accepted)
	}
}

func (c apache) setQuota(t *testing.T, change kmsg.AlterClientQuotasRequestEntryOp) {
	t.Helper()
	alter := kmsg.NewPtrAlterClientQuotasRequest()
	alter.Entries = []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new("weir")}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{change},
	}}
	altered, err := alter.RequestWith(t.Context(), c.Client(t))
	if err == nil {
		err = kerr.ErrorForCode(altered.Entries[0].ErrorCode)
	}
	if err != nil {
		t.Errorf("change the quota: %v", err)
	}
}
