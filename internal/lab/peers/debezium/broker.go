package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/internal/trial/process"
)

// broker is one process of Apache Kafka. Package kafkatest's won't do for figures: to start quickly, they run without
// the optimising compiler.
type broker struct {
	jvm
	address string
}

const brokerSettings = `
node.id=0
process.roles=broker,controller
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
controller.quorum.voters=0@%[2]s
controller.listener.names=CONTROLLER
log.dirs=data
offsets.topic.replication.factor=1
`

const partitions = 4

// startBroker returns a broker that is warm, so that the first arm doesn't pay for its compilers.
func (c *comparison) startBroker(ctx context.Context) (*broker, error) {
	ctx, cancel := c.limited(ctx)
	defer cancel()
	dir, err := os.MkdirTemp(c.dir, "kafka-")
	if err != nil {
		return nil, err
	}
	b := new(broker)
	if b.address, err = process.FreeAddress(); err != nil {
		return nil, err
	}
	controller, err := process.FreeAddress()
	if err != nil {
		return nil, err
	}
	if err := writeFiles(dir, map[string]string{"settings": fmt.Sprintf(brokerSettings, b.address, controller)}); err != nil {
		return nil, err
	}
	err = runIn(ctx, dir, "java", "-XX:TieredStopAtLevel=1", "-cp", c.java.classPath,
		"kafka.tools.StorageTool", "format", "--cluster-id", "d2Vpci10ZXN0LWthZmthLg", "--config", "settings")
	if err != nil {
		return nil, err
	}
	if b.jvm, err = c.java.start(dir, "kafka.Kafka", "settings"); err != nil {
		return nil, err
	}
	share, err := b.exercise(ctx, c.warmLimit)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, endOfLog(dir)), b.Kill())
	}
	c.progress.Printf("Kafka is warmed up: its compilers last used %.0f %% of a core", 100*share)
	return b, nil
}

// exercise warms the broker up with single records.
func (b *broker) exercise(ctx context.Context, limit time.Duration) (float64, error) {
	client, err := b.consume(ctx, "warm-up", func([]byte, time.Time) {})
	if err != nil {
		return 0, err
	}
	defer client.Close()
	return b.warmUp(limit, func() error {
		for i := range 1000 {
			if err := client.ProduceSync(ctx, kgo.KeyStringRecord(strconv.Itoa(i), "{}")).FirstErr(); err != nil {
				return err
			}
		}
		return nil
	})
}

// consume creates a topic, and passes on its records until the client is closed.
func (b *broker) consume(ctx context.Context, topic string, arrive func([]byte, time.Time)) (*kgo.Client, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.address), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
	if err != nil {
		return nil, err
	}
	if err := b.createTopic(ctx, client, topic); err != nil {
		client.Close()
		return nil, fmt.Errorf("create the topic %s: %w", topic, err)
	}
	client.AddConsumeTopics(topic)
	go func() {
		for {
			fetches := client.PollFetches(context.WithoutCancel(ctx))
			if fetches.IsClientClosed() {
				return
			}
			now := time.Now()
			fetches.EachRecord(func(r *kgo.Record) { arrive(r.Value, now) })
		}
	}()
	return client, nil
}

func (b *broker) createTopic(ctx context.Context, client *kgo.Client, topic string) error {
	if err := b.Await(ctx, func() (bool, error) { return client.Ping(ctx) == nil, nil }); err != nil {
		return err
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}
