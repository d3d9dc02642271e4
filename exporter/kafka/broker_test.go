package kafka

import (
	"context"
	"crypto/rand"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/exportertest"
	"github.com/weir-relay/weir/internal/lab/kafkatest"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// What the broker in this process shows also holds for Apache Kafka.
func TestRealBroker(t *testing.T) {
	pgtest.Long(t)
	real := kafkatest.Start(t, 1)
	broker := real.Brokers[0].Address
	t.Run("conformance", func(t *testing.T) {
		name, c := realTopic(t, real, "1048588")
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
		name, c := realTopic(t, real, "5000")
		oneBadRecord(t, connectTo(t, broker, name), c)
		if got := len(real.Records(t, name)); got != 19 {
			t.Errorf("the topic has %d records, want 19", got)
		}
	})
	t.Run("check", func(t *testing.T) {
		name, _ := realTopic(t, real, "5000")
		for name, want := range map[string]string{name: "a single replica", name + "-missing": "UNKNOWN_TOPIC_OR_PARTITION"} {
			if got := connectTo(t, broker, name).Check(t.Context())[0]; !strings.Contains(got.What, want) {
				t.Errorf("got %+v, want %q", got, want)
			}
		}
	})
}

// realTopic creates a topic for this test, and follows it.
func realTopic(t *testing.T, real *kafkatest.Cluster, maxBytes string) (string, *contents) {
	name := "weir-test-" + rand.Text()
	real.CreateTopic(t, name, kafkatest.Topic{Settings: map[string]string{"max.message.bytes": maxBytes}})
	return name, follow(t, kgo.SeedBrokers(real.Addresses()...), kgo.ConsumeTopics(name))
}

func connectTo(t *testing.T, address, topic string) *Exporter {
	s := Defaults()
	s.Brokers, s.Topic = []string{address}, topic
	e := connect(t, s)
	e.dial = dialOnly(address)
	return e
}

// dialOnly ignores the address that a broker names as its own, so that all connections lead through a proxy.
func dialOnly(address string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}
