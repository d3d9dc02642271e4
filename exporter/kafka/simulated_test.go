package kafka

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// simulated is a broker on a network in memory, for tests in simulated time. Its topic has six partitions.
type simulated struct {
	*kfake.Cluster
	network     kfake.VirtualNetwork
	connections atomic.Int64 // opened so far
	silenced    atomic.Int64 // so many of the first connections get no more answers
}

func simulate(t *testing.T, test func(*testing.T, *simulated), options ...kfake.Opt) {
	synctest.Test(t, func(t *testing.T) {
		c := new(simulated)
		c.start(options...)
		t.Cleanup(func() { c.Close() })
		test(t, c)
	})
}

func (c *simulated) start(options ...kfake.Opt) {
	c.Cluster = kfake.MustCluster(append(options, kfake.Ports(9092), kfake.SeedTopics(6, topic), kfake.ListenFn(c.network.Listen))...)
}

func (c *simulated) exporter(t *testing.T, changes ...func(*Settings)) *Exporter {
	s := Defaults()
	s.Brokers = c.ListenAddrs()
	s.Topic = topic
	for _, change := range changes {
		change(s)
	}
	e := connect(t, s)
	e.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := c.network.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &simulatedConn{Conn: conn, broker: c, number: c.connections.Add(1)}, nil
	}
	return e
}

func (c *simulated) expectRecords(t *testing.T, want int64) {
	t.Helper()
	var got int64
	for _, p := range c.PartitionInfos(topic) {
		got += p.HighWatermark
	}
	if got != want {
		t.Errorf("the topic has %d records, want %d", got, want)
	}
}

type simulatedConn struct {
	net.Conn
	broker *simulated
	number int64
}

func (c *simulatedConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil || c.number > c.broker.silenced.Load() {
			return n, err
		}
	}
}

// Write hangs up on a large request, as Azure Event Hubs does.
func (c *simulatedConn) Write(request []byte) (int, error) {
	if len(request) > 1_046_528 {
		return len(request), c.Close()
	}
	return c.Conn.Write(request)
}

// No batch reaches a new cluster under a producer id of the old one, even if the lane's metadata is only a second old.
func TestReplacedCluster(t *testing.T) {
	withoutTopicIDs := kfake.MaxVersions(kversion.V2_7_0())
	for name, tt := range map[string]struct{ before, after []kfake.Opt }{
		"the same cluster id": {},
		"no topic ids":        {[]kfake.Opt{withoutTopicIDs}, []kfake.Opt{withoutTopicIDs, kfake.ClusterID("new")}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *simulated) {
				e := c.exporter(t)
				expectAccepted(t, e, itemsFor(0)...)
				old := e.producers.idle[0].id
				c.Close()
				time.Sleep(time.Second)
				c.start(tt.after...)
				c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
					c.KeepControl()
					return answerAll(r, 0), nil, firstBatch(t, r).ProducerID == old // as for a repeat of another's batch
				})
				for range 6 {
					accept(t, e, itemsFor(0)...)
				}
				c.expectRecords(t, 6)
			}, tt.before...)
		})
	}
}

// The items of a listed kind wait for their topic, in their order, however long that takes.
func TestTopicIsAwayForLong(t *testing.T) {
	for _, fault := range []kfake.Fault{
		{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.TopicAuthorizationFailed},
		{Keys: []kmsg.Key{kmsg.Metadata}, Err: kerr.TopicAuthorizationFailed},
		{Keys: []kmsg.Key{kmsg.Metadata}, Err: kerr.UnknownTopicOrPartition},
	} {
		simulate(t, func(t *testing.T, c *simulated) {
			e := c.exporter(t, noRepeats, func(s *Settings) {
				s.Topic = "{kind}"
				s.Kinds = []string{topic}
			})
			fault.Topic = topic
			fault.Count = -1
			away := c.Fault(fault)
			items := run(2)
			for range 30 {
				got := deliver(t, e, items...)
				if !waits(got[0]) || !strings.Contains(got[0].Detail, topic) || got[1].Cost != machine.Unsent {
					t.Fatalf("%v: got %+v", fault.Err, got)
				}
				time.Sleep(20 * time.Second)
			}
			away.Remove()
			expectAccepted(t, e, items...)
			c.expectRecords(t, 2)
		})
	}
}

// A partition with trouble is tried with one record, even if its turn comes while a call is filling a batch.
func TestFullBatchIsNoTrial(t *testing.T) {
	simulate(t, func(t *testing.T, c *simulated) {
		e := c.exporter(t)
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: 1})
		deliver(t, e, itemsFor(0)...)
		e.producers.idle[0].forget()
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, Err: kerr.CoordinatorLoadInProgress, Count: 10})
		deliver(t, e, itemsFor(0, 0, 0)...)
		c.expectRecords(t, 0)
	})
}

func TestRequestsFit(t *testing.T) {
	simulate(t, func(t *testing.T, c *simulated) {
		e := c.exporter(t, noRepeats)
		e.uncompressed.Store(true)
		var items []machine.Item
		for range 80 {
			items = append(items, itemForEach()...)
		}
		for i := range items {
			items[i].Payload = []byte(noise(5000))
		}
		items[100].Payload = []byte(noise(1_040_000))
		expectAccepted(t, e, items...)
		c.expectRecords(t, int64(len(items)))
	})
}

// If the lane's connections go silent while the broker works, the same call gets its answer on a new one.
func TestSilentConnections(t *testing.T) {
	for _, repeat := range []bool{true, false} {
		simulate(t, func(t *testing.T, c *simulated) {
			e := c.exporter(t, func(s *Settings) { s.Repeat = repeat })
			expectAccepted(t, e, itemsFor(0)...)
			c.silenced.Store(c.connections.Load())
			expectAccepted(t, e, itemsFor(0)...)
			c.expectRecords(t, 2)
		})
	}
}

func TestQuietLaneKeepsItsConnections(t *testing.T) {
	simulate(t, func(t *testing.T, c *simulated) {
		e := c.exporter(t)
		expectAccepted(t, e, itemsFor(0)...)
		before := c.connections.Load()
		time.Sleep(150 * time.Second)
		expectAccepted(t, e, itemsFor(0)...)
		if opened := c.connections.Load() - before; opened != 0 {
			t.Errorf("the item has waited for %d new connections", opened)
		}
	})
}

func TestBrokerExplainsItsRefusal(t *testing.T) {
	const words = "the record doesn't match the schema orders-value"
	for _, answer := range []kmsg.ProduceResponseTopicPartition{
		{ErrorMessage: new(words)},
		{ErrorMessage: new("some records were rejected"), ErrorRecords: []kmsg.ProduceResponseTopicPartitionErrorRecord{{ErrorMessage: new(words)}}},
	} {
		simulate(t, func(t *testing.T, c *simulated) {
			c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
				response := answerAll(r, 0)
				answer.ErrorCode = kerr.InvalidRecord.Code
				response.Topics[0].Partitions[0] = answer
				return response, nil, true
			})
			o := deliver(t, c.exporter(t), itemsFor(0)...)[0]
			if o.Kind != exporter.Rejected || o.Code != "invalid_record" || !strings.Contains(o.Detail, words) {
				t.Errorf("got %+v", o)
			}
		})
	}
}
