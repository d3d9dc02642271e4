package kafka

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/exportertest"
)

const (
	topic  = "usage"
	secret = "a marked secret"
)

// fake is a broker in this process with one topic, and what is in it.
type fake struct {
	*kfake.Cluster
	*contents
}

// contents are the records that have been read from a topic.
type contents struct {
	mu      sync.Mutex
	records map[string][]*kgo.Record // by identifier
}

func newFake(t *testing.T, options ...kfake.Opt) *fake {
	t.Helper()
	options = append(options, kfake.NumBrokers(1), kfake.SeedTopics(1, topic), kfake.EnableSASL(), kfake.Superuser("PLAIN", "weir", secret))
	broker, err := kfake.NewCluster(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	c := &fake{Cluster: broker}
	c.contents = follow(t, kgo.SeedBrokers(broker.ListenAddrs()...), kgo.SASL(c.settings().mechanism()), kgo.ConsumeTopics(topic))
	return c
}

// follow reads a topic until the test ends.
func follow(t *testing.T, options ...kgo.Opt) *contents {
	t.Helper()
	c := &contents{records: map[string][]*kgo.Record{}}
	reader, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		for {
			fetches := reader.PollFetches(context.Background())
			if fetches.IsClientClosed() {
				return
			}
			c.mu.Lock()
			fetches.EachRecord(func(r *kgo.Record) {
				id := header(r, "weir-identifier")
				c.records[id] = append(c.records[id], r)
			})
			c.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		reader.Close()
		reading.Wait()
	})
	return c
}

func header(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}

// read returns the records that have arrived with an identifier.
func (c *contents) read(identifier string) []*kgo.Record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.records[identifier])
}

func (c *contents) count(identifier string) int { return len(c.read(identifier)) }

// offset returns the offset of the first record with an identifier.
func (c *contents) offset(identifier string) int64 { return c.read(identifier)[0].Offset }

func (c *fake) settings() *Settings {
	s := Defaults()
	s.Brokers, s.Topic = c.ListenAddrs(), topic
	s.SASL, s.User, s.Password = "plain", "weir", exporter.NewSecret(secret)
	return s
}

func connect(t *testing.T, s *Settings) *Exporter {
	t.Helper()
	e, err := New(*s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close() })
	return e
}

func TestConformance(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	c := newFake(t)
	exportertest.Run(t, func(*testing.T) exportertest.Destination {
		return exportertest.Destination{
			Address: c.ListenAddrs()[0],
			New: func(t *testing.T, address string) exporter.Exporter {
				e := connect(t, c.settings())
				dial := e.dial
				e.dial = func(ctx context.Context, network, _ string) (net.Conn, error) { return dial(ctx, network, address) }
				return e
			},
			Arrived:  c.count,
			Position: c.offset,
			Refused:  `"` + strings.Repeat("x", 1<<20) + `"`,
			Secret:   secret,
		}
	})
}
