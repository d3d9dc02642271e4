package fanout

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/rabbit"
	"github.com/weir-relay/weir/internal/lab/tool"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// destination is what a lane sends to, with its consumer.
type destination struct {
	lane     string                  // also its type
	door     *proxy.Proxy            // keeps its address while the server behind it restarts
	settings string                  // of the lane, in YAML
	restart  func() (address string) // a broker keeps only what it has written to its files
	count    func() int              // of the effects
	values   func() []string         // of the effects
	repeated func() int              // how many messages the consumer has ignored; nil if the destination itself does that
}

// starters start a destination for each type of lane, and open its door.
var starters = map[string]func(*testing.T, *pgtest.DB, *destination){
	"stripe": startStripe, "metronome": startMetronome, "webhook": startWebhook, "kafka": startKafka, "nats": startNATS, "rabbitmq": startRabbitMQ,
	"sqs": startSQS,
}

// run starts the destination's server, now and for each restart.
func (d *destination) run(t *testing.T, start func() (address string, stop func())) {
	address, stop := start()
	t.Cleanup(func() { stop() })
	d.door.Lead(address)
	d.restart = func() string {
		stop()
		address, stop = start()
		return address
	}
}

func (d *destination) serve(t *testing.T, h http.Handler) {
	d.run(t, func() (string, func()) {
		s := httptest.NewServer(h)
		return s.Listener.Addr().String(), s.Close
	})
}

func startStripe(t *testing.T, _ *pgtest.DB, d *destination) {
	stripe := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	t.Cleanup(stripe.Close)
	d.serve(t, stripe.Handler())
	d.settings = fmt.Sprintf("url: 'http://%s', key: sk_test_weir, rate: -1, concurrency: 32", d.door.Address())
	d.count = func() int { return stripe.Totals().Billed }
	d.values = func() (values []string) {
		for e := range stripe.Entries() {
			values = append(values, slices.Repeat([]string{e.Value}, e.Billed)...)
		}
		return values
	}
}

func startMetronome(t *testing.T, _ *pgtest.DB, d *destination) {
	api := metronome.New(metronome.Config{})
	d.serve(t, api)
	d.settings = fmt.Sprintf("url: 'http://%s', token: %s, mode: test, concurrency: 2", d.door.Address(), metronome.Token)
	d.count = api.Len
	d.values = func() (values []string) {
		for _, e := range api.Events() {
			values = append(values, e.Properties["value"])
		}
		return values
	}
}

func startWebhook(t *testing.T, db *pgtest.DB, d *destination) {
	c := newConsumer(t, db, d)
	d.serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		c.apply(message{r.Header.Get("Webhook-Id"), body})
	}))
	d.settings = fmt.Sprintf("url: 'http://%s', networks: [127.0.0.1/32], concurrency: 8", d.door.Address())
}

// behind is a listener that names its door's address as its own.
type behind struct {
	net.Listener
	door *proxy.Proxy
}

func (b behind) Addr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(b.door.Address()))
}

func startKafka(t *testing.T, db *pgtest.DB, d *destination) {
	files := t.TempDir()
	d.run(t, func() (string, func()) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(3, "usage"), kfake.DataDir(files),
			kfake.ListenFn(func(_, _ string) (net.Listener, error) { return behind{listener, d.door}, nil }))
		check(t, err)
		return listener.Addr().String(), broker.Close
	})
	d.settings = fmt.Sprintf("brokers: ['%s'], topic: usage, batch: 100, concurrency: 2", d.door.Address())
	c := newConsumer(t, db, d)
	c.run(func(ctx context.Context) error {
		client, err := kgo.NewClient(kgo.SeedBrokers(d.door.Address()), kgo.ConsumeTopics("usage"), kgo.MetadataMinAge(250*time.Millisecond))
		if err != nil {
			return err
		}
		defer client.Close()
		for ctx.Err() == nil {
			fetches := client.PollRecords(ctx, 100)
			err = cmp.Or(err, fetches.Err()) // the client connects again, and goes on where it was
			var messages []message
			for r := range fetches.RecordsAll() {
				for _, h := range r.Headers {
					if h.Key == "weir-identifier" {
						messages = append(messages, message{string(h.Value), r.Value})
					}
				}
			}
			c.apply(messages...)
		}
		return err
	})
}

func startNATS(t *testing.T, db *pgtest.DB, d *destination) {
	files := t.TempDir()
	d.run(t, func() (string, func()) {
		server, err := tool.Start("nats", fmt.Sprintf(`listen: "127.0.0.1:-1", jetstream {store_dir: %q}`, files))
		check(t, err)
		return server.Ready, func() { check(t, server.Close()) }
	})
	d.settings = fmt.Sprintf("servers: ['nats://%s'], stream: USAGE, subject: usage, concurrency: 2", d.door.Address())
	c := newConsumer(t, db, d)
	applied := d.values
	d.repeated, d.values = nil, func() []string {
		conn, err := nats.Connect(d.door.Address())
		check(t, err)
		defer conn.Close()
		js, err := jetstream.New(conn)
		check(t, err)
		stream, err := js.Stream(t.Context(), "USAGE")
		check(t, err)
		if stored := stream.CachedInfo().State.Msgs; stored != uint64(items) {
			t.Errorf("the stream has %d messages, want each item once", stored)
		}
		return applied()
	}
	c.run(func(ctx context.Context) error {
		conn, err := nats.Connect(d.door.Address(), nats.NoReconnect())
		if err != nil {
			return err
		}
		defer conn.Close()
		js, err := jetstream.New(conn)
		if err != nil {
			return err
		}
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "USAGE", Subjects: []string{"usage"}, Duplicates: 24 * time.Hour})
		if err != nil {
			return err
		}
		durable, err := stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing", AckWait: 10 * time.Second})
		for err == nil && ctx.Err() == nil {
			err = fetch(durable, c)
		}
		return err
	})
}

// fetch applies the next messages of a stream, and then acknowledges them.
func fetch(from jetstream.Consumer, c *consumer) error {
	batch, err := from.Fetch(100, jetstream.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		return err
	}
	var messages []message
	var fetched []jetstream.Msg
	for m := range batch.Messages() {
		messages = append(messages, message{m.Headers().Get(jetstream.MsgIDHeader), m.Data()})
		fetched = append(fetched, m)
	}
	c.apply(messages...)
	for _, m := range fetched {
		m.Ack() //nolint:errcheck // it comes again
	}
	return batch.Error()
}

func startRabbitMQ(t *testing.T, db *pgtest.DB, d *destination) {
	node := rabbit.Start(t)
	_, err := node.Channel(t).QueueDeclare("usage", true, false, false, false, nil)
	check(t, err)
	d.door.Lead(node.Address)
	d.restart = func() string { node.Restart(t); return node.Address }
	d.settings = fmt.Sprintf("url: 'amqp://%s', user: %s, password: %[2]s, routing_key: usage, concurrency: 2", d.door.Address(), rabbit.User)
	c := newConsumer(t, db, d)
	c.run(func(ctx context.Context) error {
		conn, err := amqp.Dial("amqp://" + d.door.Address())
		if err != nil {
			return err
		}
		defer conn.Close()
		channel, err := conn.Channel()
		if err != nil {
			return err
		}
		if err := channel.Qos(100, 0, false); err != nil {
			return err
		}
		deliveries, err := channel.ConsumeWithContext(ctx, "usage", "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		var messages []message
		var last amqp.Delivery
		for tick := time.Tick(50 * time.Millisecond); err == nil; {
			select {
			case m, open := <-deliveries:
				if !open {
					return amqp.ErrClosed
				}
				messages, last = append(messages, message{m.MessageId, m.Body}), m
			case <-tick:
				if len(messages) > 0 {
					c.apply(messages...)
					messages, err = nil, last.Ack(true)
				}
			}
		}
		return err
	})
}
