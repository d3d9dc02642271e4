package rabbitmq_test

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/exportertest"
	"github.com/weir-relay/weir/exporter/rabbitmq"
	"github.com/weir-relay/weir/internal/lab/rabbit"
	"github.com/weir-relay/weir/machine"
)

// All tests share a server, whose start takes seconds.
func TestServer(t *testing.T) {
	n := rabbit.Start(t)
	for name, test := range map[string]func(*testing.T, *rabbit.Node){
		"conformance": conformance, "message": message, "unroutable": unroutable, "missing exchange": missingExchange,
		"new password": newPassword, "certificates": certificates, "full queue": fullQueue, "full disk": fullDisk,
		"too large": tooLarge, "kinds": kinds, "losses": losses, "routes": routes, "page": page, "envelopes": envelopes,
	} {
		t.Run(name, func(t *testing.T) { test(t, n) })
	}
}

// inbox counts the messages of a queue by their message_id.
type inbox struct {
	mu  sync.Mutex
	ids map[string]int
}

func (b *inbox) count(id string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ids[id]
}

func conformance(t *testing.T, n *rabbit.Node) {
	b := &inbox{ids: map[string]int{}}
	messages := n.Bind(t, "conformance", amqp.ExchangeFanout, "")
	go func() {
		for m := range messages {
			b.mu.Lock()
			b.ids[m.MessageId]++
			b.mu.Unlock()
		}
	}()
	exportertest.Run(t, func(*testing.T) exportertest.Destination {
		return exportertest.Destination{
			Address: n.Address,
			New: func(t *testing.T, address string) exporter.Exporter {
				return connect(t, settings(address, "conformance"))
			},
			Arrived: b.count,
			Secret:  rabbit.User,
		}
	})
}

// settings returns those of a lane that publishes to an exchange of the node.
func settings(address, exchange string) *rabbitmq.Settings {
	s := rabbitmq.Defaults()
	s.URL, s.User, s.Password, s.Exchange = fmt.Sprintf("amqp://%s", address), rabbit.User, exporter.NewSecret(rabbit.User), exchange
	return s
}

func connect(t *testing.T, s *rabbitmq.Settings) exporter.Exporter {
	t.Helper()
	if err := s.Validate(); err != nil {
		t.Fatal(err)
	}
	e, err := s.New(exporter.Lane{Name: "queue", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

var number atomic.Int64

// newItem returns an item with an order_key.
func newItem(key string) machine.Item {
	n := number.Add(1)
	return machine.Item{
		ID: n, Token: 1, Attempts: 1, FirstAttempt: true, Identity: sha256.Sum256(fmt.Append(nil, n)), TenantKey: "zoë & co",
		SubjectKind: "usage", Payload: []byte(`{"value": "1"}`), Traceparent: parent, OrderKey: key,
	}
}

// expect delivers items, and compares each outcome with kind, health, cost and code.
func expect(t *testing.T, e exporter.Exporter, items []machine.Item, want ...exporter.Outcome) {
	t.Helper()
	for i, o := range e.Deliver(t.Context(), items) {
		if got := (exporter.Outcome{Kind: o.Kind, Health: o.Health, Cost: o.Cost, Code: o.Code}); got != want[i] {
			t.Errorf("item %d: got %+v, want %+v", i, o, want[i])
		}
	}
}

var accepted = exporter.Outcome{Kind: exporter.Accepted}
