package kafkatest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/internal/base/wait"
)

// Topic describes a topic to create.
type Topic struct {
	// Partitions defaults to 1. Every broker has a replica of each.
	Partitions int
	// Replicas has the ids of each partition's brokers, its leader first. It takes the place of Partitions.
	Replicas [][]int32
	// Settings are the topic's own, such as min.insync.replicas.
	Settings map[string]string
}

// Client returns a client that is closed when the test ends. It begins with the last broker.
func (c *Cluster) Client(t testing.TB, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	last := c.Brokers[len(c.Brokers)-1]
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(last.Address), kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// CreateTopic creates a topic, and returns when the leaders of all its partitions answer.
func (c *Cluster) CreateTopic(t testing.TB, name string, topic Topic) {
	t.Helper()
	c.BeginTopic(t, name, topic)
	c.ends(t, name)
}

// BeginTopic creates a topic, and returns when the controller has confirmed that. The brokers may not know of it yet.
func (c *Cluster) BeginTopic(t testing.TB, name string, topic Topic) {
	t.Helper()
	wanted := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	if topic.Replicas == nil {
		wanted.NumPartitions = int32(max(topic.Partitions, 1))
		wanted.ReplicationFactor = int16(len(c.Brokers))
	}
	for partition, replicas := range topic.Replicas {
		wanted.ReplicaAssignment = append(wanted.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(partition), Replicas: replicas})
	}
	for setting, value := range topic.Settings {
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: setting, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, wanted)
	response, err := request.RequestWith(t.Context(), c.Client(t))
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil {
		t.Fatalf("create the topic %s: %v", name, err)
	}
}

// Records returns all records that a topic has at this moment. Those of each partition are in their order.
func (c *Cluster) Records(t testing.TB, topic string) []*kgo.Record {
	t.Helper()
	ends := c.ends(t, topic)
	var total int64
	for _, end := range ends {
		total += end
	}
	reader := c.Client(t, kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond))
	defer reader.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var records []*kgo.Record
	for int64(len(records)) < total {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("read the topic %s: %v", topic, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset < ends[r.Partition] {
				records = append(records, r)
			}
		})
	}
	return records
}

// ends waits until the leaders of a topic answer, and returns the next offset of each partition.
func (c *Cluster) ends(t testing.TB, topic string) map[int32]int64 {
	t.Helper()
	client := c.Client(t)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var ends map[int32]int64
	var last error
	err := wait.Until(ctx, 50*time.Millisecond, func() (bool, error) {
		ends, last = listEnds(ctx, client, topic)
		return last == nil, nil
	})
	if err != nil {
		t.Fatalf("wait for the leaders of %s: %v", topic, last)
	}
	return ends
}

func listEnds(ctx context.Context, client *kgo.Client, topic string) (map[int32]int64, error) {
	describe := kmsg.NewPtrMetadataRequest()
	describe.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	described, err := describe.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(described.Topics[0].ErrorCode); err != nil {
		return nil, err
	}
	list := kmsg.NewPtrListOffsetsRequest()
	list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for _, p := range described.Topics[0].Partitions {
		latest := kmsg.NewListOffsetsRequestTopicPartition()
		latest.Partition = p.Partition
		latest.Timestamp = -1
		list.Topics[0].Partitions = append(list.Topics[0].Partitions, latest)
	}
	listed, err := list.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	ends := map[int32]int64{}
	for _, part := range listed.Topics {
		for _, p := range part.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, fmt.Errorf("partition %d: %w", p.Partition, err)
			}
			ends[p.Partition] = p.Offset
		}
	}
	return ends, nil
}
