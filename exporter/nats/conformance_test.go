package nats

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/exportertest"
)

// contents counts the messages of a stream by identifier.
type contents struct {
	stream jetstream.Stream
	mu     sync.Mutex
	read   uint64 // up to this sequence number
	ids    map[string]int
}

func (c *contents) count(t *testing.T, id string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	eventually(t, func(ctx context.Context) error {
		info, err := c.stream.Info(ctx)
		for err == nil && c.read < info.State.LastSeq {
			var m *jetstream.RawStreamMsg
			if m, err = c.stream.GetMsg(ctx, c.read+1); err == nil {
				c.ids[m.Header.Get(jetstream.MsgIDHeader)]++
				c.read++
			}
		}
		return err
	})
	return c.ids[id]
}

func TestConformance(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	b := start(t, "")
	stored := &contents{stream: b.stream(t, nil), ids: map[string]int{}}
	exportertest.Run(t, func(t *testing.T) exportertest.Destination {
		return exportertest.Destination{
			Address: b.address,
			New: func(t *testing.T, address string) exporter.Exporter {
				s := b.settings()
				s.Servers = []string{"nats://" + address}
				return connect(t, s)
			},
			Arrived: func(id string) int { return stored.count(t, id) },
			Refused: `{"long": "` + strings.Repeat("x", 512<<10) + `"}`,
			Dedupes: true,
			Restart: func(t *testing.T) {
				b.stop()
				b.run(t)
			},
		}
	})
}
