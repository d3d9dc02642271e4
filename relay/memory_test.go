package relay

import (
	"context"
	"fmt"
	"runtime"
	runtimemetrics "runtime/metrics"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// inUse is what of the heap is in use after a collection.
func inUse() int64 {
	runtime.GC()
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}} // HeapAlloc would include the garbage made since
	runtimemetrics.Read(live)
	return int64(live[0].Value.Uint64())
}

// countingNull accepts everything, and remembers only how much.
type countingNull struct {
	null.Exporter
	sent atomic.Int64
}

func (c *countingNull) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	c.sent.Add(int64(len(items)))
	return c.Exporter.Deliver(ctx, items)
}

// What waits when a relay starts is taken in by the same bounds as what comes while it runs. Each item
// carries a payload, so that all of them together would be many times the limit.
func TestRestartWithABacklog(t *testing.T) {
	pgtest.Long(t)
	const (
		n     = 100_000
		limit = 32 << 20
	)
	db := pgtest.Migrated(t)
	first := start(t, db.URL(), null.Exporter{}, nil)
	first.streams(t)
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	// The slot is there and keeps the log: the second relay hears of all of them by the stream and by its sweep.
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT 't', g::text, 'test', '1', jsonb_build_object('text', repeat('x', 1000)) FROM generate_series(1, $1::int) g`, n)
	limits := null.Exporter{}.Limits()
	calls := limits.Concurrency * limits.Batch // what may be with the provider at once
	before := inUse()
	e := &countingNull{}
	r := start(t, db.URL(), e, func(c *Config) { c.Replication.Slot = first.config.Replication.Slot })
	var grown int64
	var measured time.Time
	progresses(t, func() (int, error) {
		s, sent := r.Status(), int(min(e.sent.Load(), n))
		l := s.Lanes[0]
		if l.Ready > due.Bound || l.Later > due.Bound || l.Held > calls || l.Unsettled > 4*maxSettleBatch+calls {
			t.Fatalf("more is held than the bounds say: %+v", l)
		}
		if time.Since(measured) > 50*time.Millisecond {
			grown, measured = max(grown, inUse()-before), time.Now()
		}
		if s.Checkpoint == nil {
			return sent, fmt.Errorf("it doesn't lead yet: %+v", l)
		}
		if got := s.Checkpoint.Counts.Get("stripe", machine.Accepted); got != n {
			return sent + int(got), fmt.Errorf("%d of %d accepted, lane %+v", got, n, l)
		}
		return 0, nil
	})
	if grown > limit {
		t.Errorf("the heap grew by %d MiB, want at most %d", grown>>20, limit>>20)
	}
	t.Logf("the heap grew by %d KiB at most", grown>>10)
}
