package kafka

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/route"
)

// partitioner chooses the partition of a key as Java's clients do. It has no state for records with keys.
var partitioner = kgo.StickyKeyPartitioner(nil).ForTopic("")

func (d *delivery) selectsTopics() bool { return d.settings.route().Varies() }

// choosePartitions finds each open item's topic and partition. An item that has none gets its outcome. If its topic can't
// be used, it waits.
func (d *delivery) choosePartitions(ctx context.Context) {
	known := d.cluster.known()
	read := d.cluster.current
	for i := range d.open {
		topic, listed := d.settings.route().Name(&d.items[i])
		if !listed {
			d.outcomes[i] = route.Unlisted(&d.items[i])
			continue
		}
		d.partitions[i].topic = topic
		if t := known.topics[topic]; t == nil || t.err != nil {
			read = d.cluster.refresh
		}
	}
	readOnce := sync.OnceValues(func() (*layout, error) { return read(ctx) })
	for i := range d.open {
		l, err := readOnce()
		if err != nil {
			d.outcomes[i] = classify(err, false)
			continue
		}
		t := l.topics[d.partitions[i].topic]
		if t.err != nil {
			d.outcomes[i] = classify(fmt.Errorf("topic %s: %w", d.partitions[i].topic, t.err), false)
			if d.selectsTopics() {
				d.outcomes[i].Health = exporter.Busy // the lane's other topics may work
			}
			continue
		}
		d.partitions[i].index = int32(partitioner.Partition(&kgo.Record{Key: key(&d.items[i])}, len(t.leaders)))
	}
}

// topicWait is how far the wait grows for one of several topics that is forbidden, which needs a person.
const topicWait = 5 * time.Second

// awaitTopics lengthens the delays of items whose topics are forbidden. A missing one may appear at any moment.
func (d *delivery) awaitTopics() {
	for i := range d.outcomes {
		o := &d.outcomes[i]
		if o.Health != exporter.Busy || !d.selectsTopics() {
			continue
		}
		if o.Code == code(kerr.TopicAuthorizationFailed, true) {
			age := d.items[i].ClaimedAt.Sub(d.items[i].InsertedAt)
			o.After = max(o.After, min(age/4, topicWait))
		}
	}
}
