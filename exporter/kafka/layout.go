package kafka

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/internal/base/crash"
)

const (
	// layoutLife is the age of the oldest layout that a call uses, and so the time for which two relays may disagree on a
	// key's partition. At half of that age, the layout is read again in the background.
	layoutLife = 10 * time.Second
	// longestLag is how long a broker may lag behind the others. After it, a layout that seems older than the known one is
	// believed: the topic was made anew.
	longestLag = time.Minute
)

// layout is the cluster's metadata: the partitions of the lane's topics, and their leaders. It is never changed.
type layout struct {
	topics map[string]*topicLayout
	read   time.Time // when the brokers were asked
}

type topicLayout struct {
	id      string   // the topic's, or before Kafka 2.8 the cluster's
	err     error    // why the topic can't be used; otherwise it has at least one partition
	leaders []leader // by partition
	read    time.Time
}

type leader struct {
	broker *broker // nil if the partition has none
	epoch  int32   // grows with each change of the leader; -1 if the brokers don't say
}

// partition names one partition of a topic.
type partition struct {
	topic string
	index int32
}

// explain adds the partition's name to an error.
func (p partition) explain(err error) error {
	return fmt.Errorf("partition %d of %s: %w", p.index, p.topic, err)
}

// leader returns the leader of a partition, or nil.
func (l *layout) leader(p partition) *broker {
	t := l.topics[p.topic]
	if t == nil || int(p.index) >= len(t.leaders) {
		return nil
	}
	return t.leaders[p.index].broker
}

// reading is one attempt to read the layout. All calls that need it wait for the same one.
type reading struct {
	began time.Time
	done  chan struct{}
	// These change under the cluster's lock, before done is closed.
	ended bool
	err   error // until it has ended, that of the reading before
}

// known returns the latest layout, however old it is.
func (c *cluster) known() *layout {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.layout
}

// current returns a layout that is younger than layoutLife.
func (c *cluster) current(ctx context.Context) (*layout, error) {
	l := c.known()
	age := time.Since(l.read)
	if age >= layoutLife {
		return c.refresh(ctx)
	}
	if age >= layoutLife/2 {
		c.refreshSoon()
	}
	return l, nil
}

// refresh reads the layout again, and waits for it.
func (c *cluster) refresh(ctx context.Context) (*layout, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	r := c.beginReading(0)
	select {
	case <-r.done:
		return c.known(), r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// refreshSoon reads the layout again in the background, at most a few times a second.
func (c *cluster) refreshSoon() { c.beginReading(patience) }

// beginReading begins a reading, unless one is under way or has begun within gap. It returns the latest.
func (c *cluster) beginReading(gap time.Duration) *reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &reading{began: time.Now(), done: make(chan struct{})}
	if last := c.reading; last != nil {
		if !last.ended || time.Since(last.began) < gap {
			return last
		}
		r.err = last.err
		c.first++ // a broker that has lost the controller would give the same old answer for ever
	}
	c.reading = r
	crash.Go(func() {
		defer close(r.done)
		found, err := c.describe(c.life, metadataRequest(c.settings.route().Names()))
		c.mu.Lock()
		defer c.mu.Unlock()
		r.ended = true
		r.err = err
		if err == nil {
			c.adoptLocked(found, r.began)
		}
	})
	return r
}

func metadataRequest(topics []string) kmsg.MetadataRequest {
	request := kmsg.NewMetadataRequest()
	for _, topic := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	return request
}

// describe returns any broker's answer to a request for metadata.
func (c *cluster) describe(ctx context.Context, request kmsg.MetadataRequest) (*kmsg.MetadataResponse, error) {
	return ask(ctx, c, func(ctx context.Context, to kmsg.Requestor) (*kmsg.MetadataResponse, error) {
		own := request // the library writes the version into it
		found, err := own.RequestWith(ctx, to)
		if err == nil && len(found.Brokers) == 0 {
			err = kerr.BrokerNotAvailable // it has just started, and knows no topic yet
		}
		return found, err
	})
}

// findTopic returns what a response says of a topic.
func findTopic(response *kmsg.MetadataResponse, name string) kmsg.MetadataResponseTopic {
	for _, t := range response.Topics {
		if t.Topic != nil && *t.Topic == name {
			return t
		}
	}
	return kmsg.MetadataResponseTopic{ErrorCode: kerr.UnknownTopicOrPartition.Code}
}

func addressOf(b kmsg.MetadataResponseBroker) string {
	return net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
}

// adoptLocked makes a response the layout, and forgets the brokers that have left the cluster.
func (c *cluster) adoptLocked(found *kmsg.MetadataResponse, now time.Time) {
	byID := map[int32]*broker{}
	needed := map[*broker]bool{}
	for _, named := range found.Brokers {
		b := c.brokerLocked(addressOf(named))
		byID[named.NodeID] = b
		needed[b] = true
	}
	l := &layout{topics: map[string]*topicLayout{}, read: now}
	for _, name := range c.settings.route().Names() {
		t := newTopicLayout(findTopic(found, name), found.ClusterID, byID, now)
		if known := c.layout.topics[name]; known != nil && t.lagsBehind(known) {
			t = known
		}
		l.topics[name] = t
		for _, leader := range t.leaders {
			needed[leader.broker] = true
		}
	}
	c.layout = l
	c.brokers = slices.DeleteFunc(c.brokers, func(b *broker) bool {
		if needed[b] || slices.Contains(c.settings.Brokers, b.address) {
			return false
		}
		b.close()
		return true
	})
}

func newTopicLayout(found kmsg.MetadataResponseTopic, clusterID *string, brokers map[int32]*broker, now time.Time) *topicLayout {
	t := &topicLayout{id: string(found.TopicID[:]), err: kerr.ErrorForCode(found.ErrorCode), read: now}
	if found.TopicID == [16]byte{} && clusterID != nil {
		t.id = *clusterID
	}
	if t.err == nil && len(found.Partitions) == 0 {
		t.err = kerr.LeaderNotAvailable
	}
	if t.err != nil {
		return t
	}
	t.leaders = make([]leader, len(found.Partitions))
	for _, p := range found.Partitions {
		if p.Partition >= 0 && int(p.Partition) < len(t.leaders) {
			t.leaders[p.Partition] = leader{broker: brokers[p.Leader], epoch: p.LeaderEpoch}
		}
	}
	return t
}

// lagsBehind reports whether t comes from a broker that hasn't heard yet what is known already. To believe in fewer
// partitions would move keys back.
func (t *topicLayout) lagsBehind(known *topicLayout) bool {
	if t.err != nil || t.id != known.id || t.read.Sub(known.read) > longestLag {
		return false
	}
	if len(t.leaders) != len(known.leaders) {
		return len(t.leaders) < len(known.leaders)
	}
	for i, leader := range t.leaders {
		if leader.epoch >= 0 && leader.epoch < known.leaders[i].epoch {
			return true
		}
	}
	return false
}
