package kafka

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/machine"
)

// topicFaults are the errors that concern a single topic, with what to do about each.
var topicFaults = map[error]string{
	kerr.UnknownTopicOrPartition:  "there is no topic %s: create it",
	kerr.UnknownTopicID:           "there is no topic %s: create it",
	kerr.InvalidTopicException:    "the brokers don't allow the topic %s: correct topic or kinds",
	kerr.TopicAuthorizationFailed: "weir may not write to the topic %s: allow that",
}

// partitioner chooses the partition of a key as Java's clients do. It has no state for records with keys.
var partitioner = kgo.StickyKeyPartitioner(nil).ForTopic("")

func (d *delivery) selectsTopics() bool { return d.settings.route().Varies() }

// choosePartitions finds each open item's topic and partition. An item that has none gets its outcome.
func (d *delivery) choosePartitions(ctx context.Context) {
	topics := map[string]bool{}
	for i := range d.open {
		topic, listed := d.settings.route().Name(&d.items[i])
		if !listed {
			d.outcomes[i] = route.Unlisted(&d.items[i])
			continue
		}
		d.partitions[i].topic = topic
		topics[topic] = true
	}
	if len(topics) == 0 {
		return
	}
	l, err := d.layoutOf(ctx, topics)
	for i := range d.open {
		if err != nil {
			d.outcomes[i] = classify(err, false)
			continue
		}
		t := l.topics[d.partitions[i].topic]
		if t.err != nil {
			d.outcomes[i] = d.withoutTopic(i, t.err)
			continue
		}
		d.partitions[i].index = int32(partitioner.Partition(&kgo.Record{Key: key(&d.items[i])}, len(t.leaders)))
	}
}

// layoutOf returns a current layout. If it says that one of the topics can't be used, it has just been read.
func (d *delivery) layoutOf(ctx context.Context, topics map[string]bool) (*layout, error) {
	known := d.cluster.known()
	for topic := range topics {
		if t := known.topics[topic]; t == nil || t.err != nil {
			return d.cluster.refresh(ctx)
		}
	}
	return d.cluster.current(ctx)
}

// withoutTopic returns the outcome of an unsent item whose topic can't be used. A fixed topic is the lane's trouble, and
// one that the item has selected is the item's.
func (d *delivery) withoutTopic(i int, fault error) exporter.Outcome {
	topic := d.partitions[i].topic
	o := classify(fmt.Errorf("%s: %w", topic, fault), false)
	if !d.selectsTopics() {
		return o
	}
	if advice, lasting := topicFaults[fault]; lasting && d.topicGrace.over(&d.items[i], time.Now()) {
		return route.Hold(&d.items[i], exporter.Healthy, o.Code, fmt.Sprintf(advice, topic))
	}
	o.Health = exporter.Busy
	return o
}

const (
	// graceTime is how long an item waits for its topic before it is quarantined. The controller confirms a new topic or
	// permission before the brokers have heard of it.
	graceTime = 5 * time.Second
	// graceMemory is how long an item is remembered that hasn't come again, since it was sent or another relay has it.
	graceMemory = 5 * time.Minute
)

// topicGrace remembers since when items wait for their topics. An item's age wouldn't tell: an old one may be requeued just
// after its topic was created.
type topicGrace struct {
	mu     sync.Mutex
	since  map[string]time.Time // by identifier
	pruned time.Time
}

// over reports whether an item has waited for graceTime. If so, its next wait begins anew.
func (g *topicGrace) over(item *machine.Item, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.since == nil {
		g.since = map[string]time.Time{}
	}
	if now.Sub(g.pruned) > graceMemory {
		maps.DeleteFunc(g.since, func(_ string, since time.Time) bool { return now.Sub(since) > graceMemory })
		g.pruned = now
	}
	identifier := item.Identifier()
	since, waiting := g.since[identifier]
	if !waiting {
		g.since[identifier] = now
		return false
	}
	if now.Sub(since) < graceTime {
		return false
	}
	delete(g.since, identifier)
	return true
}
