package kafka

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
)

// Listed brokers that take connections and never answer, not even TLS's handshake, stop neither the lane nor its check.
func TestListedBrokersAreFrozen(t *testing.T) {
	t.Parallel()
	own := httptest.NewTLSServer(nil) // has a certificate for 127.0.0.1
	defer own.Close()
	for _, encrypted := range []bool{false, true} {
		s := Defaults()
		s.Topic = topic
		options := []kfake.Opt{kfake.NumBrokers(1), kfake.SeedTopics(1, topic)}
		if encrypted {
			options = append(options, kfake.TLS(&tls.Config{Certificates: own.TLS.Certificates}))
			s.TLS = new(true)
			s.CA = exporter.NewSecret(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate().Raw})))
		}
		c := kfake.MustCluster(options...)
		defer c.Close()
		frozen, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer frozen.Close()
		s.Brokers = append([]string{frozen.Addr().String()}, c.ListenAddrs()...)
		e := connect(t, s)
		expectAccepted(t, e, newItem(`{}`))
		if f := e.Check(t.Context())[0]; f.Severity == exporter.Error {
			t.Errorf("check: got %+v", f)
		}
	}
}

// A frozen leader never holds all calls of the lane. Those that it holds end with the next leader, and repeat nothing.
func TestFrozenLeader(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	e := c.exporter(t, noRepeats)
	accept(t, e, itemForEach()...)
	defer c.freeze(0)()
	type result struct {
		item    machine.Item
		outcome exporter.Outcome
	}
	calls := e.Limits().Concurrency
	results := make(chan result, calls)
	for range calls {
		item := itemsFor(0)[0]
		go func() { results <- result{item, deliver(t, e, item)[0]} }()
	}
	if first := <-results; !waits(first.outcome) {
		t.Fatalf("the first call to end: got %+v", first.outcome)
	}
	got := deliver(t, e, itemsFor(1, 3, 2)...)
	if got[0].Kind != exporter.Accepted || !waits(got[1]) || got[2].Kind != exporter.Accepted {
		t.Errorf("a call for all three brokers: got %+v", got)
	}
	c.move(t, 0, 1)
	for range calls - 1 {
		r := <-results
		if r.outcome.Cost == machine.Unsent { // it was still connecting
			accept(t, e, r.item)
		} else if r.outcome.Kind != exporter.Accepted {
			t.Fatalf("with another leader: got %+v", r.outcome)
		}
		c.arrived(t, r.item, 1)
	}
}

// In a lane that may repeat, a frozen broker doesn't keep the outcomes of other brokers' items until the call's time-out.
func TestFrozenBrokerIsGivenUp(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c := newTrio(t)
	e := c.exporter(t)
	accept(t, e, itemForEach()...)
	defer c.freeze(0)()
	got := deliver(t, e, itemsFor(0, 1)...)
	if o := got[0]; o.Kind != exporter.Retry || o.Cost != machine.Waived || o.Health != exporter.Busy || o.Code != "connection_lost" {
		t.Errorf("the frozen broker's item: got %+v", o)
	}
	if got[1].Kind != exporter.Accepted {
		t.Errorf("the other item: got %+v", got[1])
	}
}

// outages are ways in which partition 0 takes no records, and weir can know that it has stored none.
var outages = map[string]func(*testing.T, *trio) (end func()){
	"no leader": func(_ *testing.T, c *trio) func() { return c.leaderless(0) },
	"too few replicas": func(_ *testing.T, c *trio) func() {
		return c.refuse(kerr.NotEnoughReplicas, -1, 0).Remove
	},
	"dead leader": func(t *testing.T, c *trio) func() {
		c.proxies[0].Close()
		return func() {
			if err := c.proxies[0].Reopen(); err != nil {
				t.Fatal(err)
			}
		}
	},
}

// The items of a partition that is down wait without an attempt, and are never uncertain. The others of their call arrive.
func TestPartitionIsDown(t *testing.T) {
	t.Parallel()
	for name, begin := range outages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTrio(t)
			e := c.exporter(t, noRepeats)
			if name != "no leader" { // a former leader's answer leaves a doubt: see TestDoubtIsConfined
				accept(t, e, itemForEach()...)
			}
			end := begin(t, c)
			var waiting []machine.Item
			for range 5 {
				items := itemsFor(1, 0, 2, 0)
				for i, o := range deliver(t, e, items...) {
					if i%2 == 0 && o.Kind != exporter.Accepted || i%2 == 1 && !waits(o) {
						t.Fatalf("item %d: got %+v", i, o)
					}
				}
				waiting = append(waiting, items[1], items[3])
			}
			end()
			accept(t, e, waiting...)
			for _, item := range waiting {
				c.arrived(t, item, 1)
			}
		})
	}
}

// If no partition works, the lane must learn of an outage.
func TestAllPartitionsAreDown(t *testing.T) {
	t.Parallel()
	for name, begin := range map[string]func(*trio){
		"too few replicas": func(c *trio) { c.refuse(kerr.NotEnoughReplicas, -1) },
		"dead brokers": func(c *trio) {
			for _, p := range c.proxies {
				p.Close()
			}
		},
	} {
		c := newTrio(t)
		e := c.exporter(t, noRepeats)
		accept(t, e, itemForEach()...)
		begin(c)
		pgtest.Eventually(t, time.Minute, func() error {
			var busy error
			for _, o := range deliver(t, e, itemForEach()...) {
				if o.Kind != exporter.Retry || o.Cost != machine.Unsent {
					t.Fatalf("%s: got %+v", name, o)
				}
				if o.Health != exporter.Unreachable {
					busy = fmt.Errorf("%s: got %+v", name, o)
				}
			}
			return busy
		})
	}
}

// A batch that may have been stored is sent again under its number, so it is accepted, and arrives once.
func TestDoubtIsResolved(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(*trio){
		"stored, and timed out": func(c *trio) { c.refuse(kerr.RequestTimedOut, 2, 0) },
		"another leader":        func(c *trio) { c.move(t, 0, 2) },
		"a lost answer": func(c *trio) {
			var once sync.Once
			c.proxies[0].Gate(proxy.ToClient, func() { once.Do(c.proxies[0].Reset) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTrio(t)
			e := c.exporter(t, noRepeats)
			accept(t, e, itemForEach()...)
			harm(c)
			items := itemsFor(0, 0, 1)
			expectAccepted(t, e, items...)
			marker := itemsFor(0)[0]
			accept(t, e, marker)
			c.arrived(t, marker, 1)
			for _, item := range items {
				c.arrived(t, item, 1)
			}
		})
	}
}

// Only the batch whose answer leaves a doubt becomes uncertain. While the partition answers so, weir risks one item at a time.
// And a later batch isn't taken for a repeat of one that was stored.
func TestDoubtIsConfined(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	e := c.exporter(t, noRepeats)
	accept(t, e, itemForEach()...)
	// After each answer that leaves a doubt, the next try ends the call.
	doubt := func() {
		c.refuse(kerr.NotEnoughReplicasAfterAppend, 1, 0)
		c.refuse(kerr.InvalidRecord, 1, 0)
	}
	doubt()
	got := deliver(t, e, itemsFor(0, 3, 1)...)
	if got[0].Kind != exporter.Uncertain || got[1].Kind != exporter.Accepted || got[2].Kind != exporter.Accepted {
		t.Fatalf("got %+v", got)
	}
	next := itemsFor(0)[0]
	accept(t, e, next)
	c.arrived(t, next, 1)

	c.refuse(kerr.NotEnoughReplicas, 1, 0)
	deliver(t, e, itemsFor(0)...)
	doubt()
	pgtest.Eventually(t, time.Minute, func() error {
		got := deliver(t, e, itemsFor(0, 0, 0)...)
		if got[1].Kind == exporter.Uncertain || got[2].Kind == exporter.Uncertain {
			t.Fatalf("a trial of the partition: got %+v", got)
		}
		if got[0].Kind != exporter.Uncertain {
			return errors.New("the partition wasn't tried yet")
		}
		return nil
	})
}

// An item isn't quarantined because a broker hasn't heard of its topic yet, however old the item is.
func TestTopicWasJustCreated(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	e := c.exporter(t, func(s *Settings) {
		s.Topic = "{kind}"
		s.Kinds = []string{topic}
	})
	item := itemsFor(0)[0]
	item.ClaimedAt = item.InsertedAt.Add(time.Hour)
	unknown := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: topic, Err: kerr.UnknownTopicOrPartition, Count: -1})
	if o := deliver(t, e, item)[0]; !waits(o) {
		t.Fatalf("got %+v", o)
	}
	unknown.Remove()
	c.refuse(kerr.UnknownTopicOrPartition, 1) // the leader is the last to hear
	accept(t, e, item)
	c.arrived(t, item, 1)
}

// A broker that needs longer for each answer than a probe allows at first still gets its records.
func TestSlowBrokerIsNotGivenUpForEver(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c := newTrio(t)
	e := c.exporter(t)
	accept(t, e, itemForEach()...)
	defer c.proxies[0].Put(proxy.Harm{Delay: 2500 * time.Millisecond}, proxy.ToClient)()
	accept(t, e, itemsFor(0)...)
}

// A broker that works gets the time to answer, even if the metadata no longer names it as the leader.
func TestSlowRequestOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	c := newTrio(t, kfake.SleepOutOfOrder())
	e := c.exporter(t)
	accept(t, e, itemsFor(0)...)
	var readings atomic.Int64
	noticed := make(chan struct{})
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.DropControl()
		c.editMetadata(func(found *kmsg.MetadataResponseTopic) {
			found.Partitions[0].Leader = 1
			if readings.Add(1) == 3 {
				close(noticed)
			}
		})
		c.SleepControl(func() { <-noticed })
		return nil, nil, false
	})
	item := itemsFor(0)[0]
	expectAccepted(t, e, item)
	c.arrived(t, item, 1)
}
