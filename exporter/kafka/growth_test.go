package kafka

import (
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// movingItem returns a new item whose key is in partition 0 of two, and in partition 4 of six.
func movingItem() machine.Item { return itemsFor(4)[0] }

// All calls learn of new partitions together, and a broker that hasn't heard of them doesn't move the key back.
func TestKeyMovesOnce(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	two := func(found *kmsg.MetadataResponseTopic) { found.Partitions = found.Partitions[:2] }
	e := c.exporter(t)
	// partitions makes as many calls at once as a lane does, and returns the partitions to which their items went.
	partitions := func() map[int32]bool {
		items := make([]machine.Item, e.Limits().Concurrency)
		var calls sync.WaitGroup
		for i := range items {
			items[i] = movingItem()
			calls.Go(func() { accept(t, e, items[i]) })
		}
		calls.Wait()
		got := map[int32]bool{}
		for _, item := range items {
			c.arrived(t, item, 1)
			got[c.read(item.Identifier())[0].Partition] = true
		}
		return got
	}
	// reread makes one call read the metadata again.
	reread := func() {
		c.refuse(kerr.NotLeaderForPartition, 1)
		accept(t, e, movingItem())
	}
	c.editMetadata(two)
	if got := partitions(); len(got) != 1 || !got[0] {
		t.Fatalf("with two partitions: got %v", got)
	}
	c.editMetadata(nil)
	reread()
	if got := partitions(); len(got) != 1 || !got[4] {
		t.Fatalf("with six partitions: got %v", got)
	}
	c.editMetadata(two)
	reread()
	if got := partitions(); len(got) != 1 || !got[4] {
		t.Fatalf("after old metadata: got %v", got)
	}
}

// Without any failure, a lane notices new partitions within seconds.
func TestGrowthIsNoticed(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c := newTrio(t)
	e := c.exporter(t)
	c.editMetadata(func(found *kmsg.MetadataResponseTopic) { found.Partitions = found.Partitions[:2] })
	accept(t, e, movingItem())
	c.editMetadata(nil)
	pgtest.Eventually(t, 30*time.Second, func() bool {
		accept(t, e, movingItem())
		return c.PartitionInfo(topic, 4).HighWatermark > 0
	})
}
