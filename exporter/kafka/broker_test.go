package kafka

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/exportertest"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/tool"
)

// What the broker in this process shows also holds for Apache Kafka.
func TestRealBroker(t *testing.T) {
	pgtest.Long(t)
	broker := realBroker(t)
	t.Run("conformance", func(t *testing.T) {
		name, c := realTopic(t, broker, "1048588")
		exportertest.Run(t, func(*testing.T) exportertest.Destination {
			return exportertest.Destination{
				Address:  broker,
				New:      func(t *testing.T, address string) exporter.Exporter { return connectTo(t, address, name) },
				Arrived:  c.count,
				Position: c.offset,
				Refused:  `"` + strings.Repeat("x", 1<<20) + `"`,
			}
		})
	})
	t.Run("one bad record", func(t *testing.T) {
		name, c := realTopic(t, broker, "5000")
		oneBadRecord(t, connectTo(t, broker, name), c)
	})
	t.Run("check", func(t *testing.T) {
		name, _ := realTopic(t, broker, "5000")
		for name, want := range map[string]string{name: "a single replica", name + "-missing": "UNKNOWN_TOPIC_OR_PARTITION"} {
			if got := connectTo(t, broker, name).Check(t.Context())[0]; !strings.Contains(got.What, want) {
				t.Errorf("got %+v, want %q", got, want)
			}
		}
	})
}

// realBroker returns the address of a single broker, which may still be starting.
func realBroker(t *testing.T) string {
	if address := os.Getenv("WEIR_TEST_KAFKA"); address != "" {
		return address
	}
	container, err := tool.Start("container", "kafka")
	if errors.Is(err, tool.ErrNotReady) {
		t.Skipf("needs Docker, or the host:port of a broker in WEIR_TEST_KAFKA: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := container.Close(); err != nil {
			t.Error(err)
		}
	})
	return container.Ready
}

// realTopic creates a topic for this test, and returns when it takes records.
func realTopic(t *testing.T, broker, maxBytes string) (string, *contents) {
	admin, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.Dialer(dialOnly(broker)))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	var name string
	pgtest.Eventually(t, 5*time.Minute, func() error {
		name = "weir-test-" + rand.Text()
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{
			Topic: name, NumPartitions: 1, ReplicationFactor: 1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "max.message.bytes", Value: &maxBytes}},
		}}
		created, err := create.RequestWith(t.Context(), admin)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(created.Topics[0].ErrorCode)
	})
	c := follow(t, kgo.SeedBrokers(broker), kgo.Dialer(dialOnly(broker)), kgo.ConsumeTopics(name), kgo.MetadataMinAge(refresh))
	e, first := connectTo(t, broker, name), newItem(`{}`)
	pgtest.Eventually(t, 2*time.Minute, func() error {
		if o := deliver(t, e, first)[0]; o.Kind != exporter.Accepted {
			return fmt.Errorf("got %+v", o)
		}
		return nil
	})
	return name, c
}

func connectTo(t *testing.T, address, topic string) *Exporter {
	s := Defaults()
	s.Brokers, s.Topic = []string{address}, topic
	e := connect(t, s)
	e.dial = dialOnly(address)
	return e
}

// dialOnly ignores the address that a broker names as its own: that holds only inside its container.
func dialOnly(address string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}
