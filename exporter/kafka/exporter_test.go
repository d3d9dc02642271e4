package kafka

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func newItem(payload string) machine.Item {
	return machine.Item{
		ID: 1, Token: 1, Attempts: 1, FirstAttempt: true, Identity: sha256.Sum256([]byte(payload)), TenantKey: "acme",
		SubjectKind: "usage", SubjectRef: "order:17", Mode: "live", Payload: []byte(payload), Traceparent: parent,
	}
}

func deliver(t *testing.T, e *Exporter, items ...machine.Item) []exporter.Outcome {
	t.Helper()
	return e.Deliver(t.Context(), items)
}

// arrived waits for the record of an item, and checks that there are n.
func (c *contents) arrived(t *testing.T, item machine.Item, n int) {
	t.Helper()
	err := wait.Until(t.Context(), 10*time.Millisecond, func() (bool, error) { return c.count(item.Identifier()) >= n, nil })
	if got := c.count(item.Identifier()); err != nil || got != n {
		t.Fatalf("%.40s: %d records, %v, want %d", item.Payload, got, err, n)
	}
}

func TestRecords(t *testing.T) {
	c := newFake(t)
	e := connect(t, c.settings())
	keyed := newItem(`{"value": "1"}`)
	keyed.OrderKey, keyed.Traceparent = "cus_1", "not valid"
	for _, tt := range []struct {
		item        machine.Item
		key, parent string
	}{{newItem(`{"value": "2"}`), "acme", parent}, {keyed, "cus_1", ""}} {
		deliver(t, e, tt.item)
		deliver(t, e, tt.item)
		c.arrived(t, tt.item, 2)
		for _, r := range c.read(tt.item.Identifier()) {
			if string(r.Key) != tt.key || !bytes.Equal(r.Value, tt.item.Payload) {
				t.Errorf("got key %s, value %s", r.Key, r.Value)
			}
			for name, want := range map[string]string{
				"weir-tenant": "acme", "weir-kind": "usage", "weir-subject": "order:17", "weir-mode": "live", "traceparent": tt.parent,
			} {
				if got := header(r, name); got != want {
					t.Errorf("%s: got %q, want %q", name, got, want)
				}
			}
		}
	}
}

// The brokers refuse a whole batch for one record. Only that one is rejected, and all others arrive once.
func TestOneBadRecord(t *testing.T) {
	c := newFake(t, kfake.BrokerConfigs(map[string]string{"message.max.bytes": "5000"}))
	oneBadRecord(t, connect(t, c.settings()), c.contents)
}

// oneBadRecord needs a topic that takes 5000 bytes at once.
func oneBadRecord(t *testing.T, e *Exporter, c *contents) {
	items := make([]machine.Item, 20)
	for i := range items {
		items[i] = newItem(fmt.Sprintf(`{"n": %d}`, i))
	}
	var noise []byte // can't be compressed below the limit
	for i := range 500 {
		sum := sha256.Sum256([]byte{byte(i), byte(i >> 8)})
		noise = append(noise, sum[:]...)
	}
	const bad = 13
	items[bad] = newItem(fmt.Sprintf(`{"noise": %q}`, hex.EncodeToString(noise)))
	outcomes := deliver(t, e, items...)
	for i, o := range outcomes {
		switch {
		case i == bad:
			if o.Kind != exporter.Rejected || o.Code != "message_too_large" {
				t.Errorf("the bad item: got %+v", o)
			}
		case o.Kind != exporter.Accepted:
			t.Errorf("item %d: got %+v", i, o)
		default:
			c.arrived(t, items[i], 1)
		}
	}
}

// Only the relay knows of an expired lease, so it must be told that the receiver doesn't ignore repeats.
func TestRepeatReachesTheRelay(t *testing.T) {
	for _, repeat := range []bool{true, false} {
		s := Defaults()
		s.Brokers, s.Topic, s.Repeat = []string{"127.0.0.1:1"}, "items", repeat
		if once := connect(t, s).Limits().Once; once == repeat {
			t.Errorf("repeat is %v, and Once is %v", repeat, once)
		}
	}
}
