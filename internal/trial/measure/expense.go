package measure

import (
	"context"
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/weir-relay/weir/internal/trial/process"
)

// Expense is what a number of items cost the server and the relay.
type Expense struct {
	// WALBytes is what the whole server wrote to its log for each item, including the producer's insert.
	WALBytes float64 `json:"wal_bytes_per_item"`
	// HOT is the share of updates of weir.deliveries that touched no index.
	HOT float64 `json:"hot_ratio"`
	// PostgresCPU is the CPU time of the whole server, in seconds; 0 if it isn't on this machine.
	PostgresCPU float64 `json:"postgres_cpu_seconds"`
	// CPUPerItem is the CPU time of the server and the relay, or the reference's client, for each item, in microseconds.
	CPUPerItem float64 `json:"cpu_us_per_item"`
	// RelayCPU is the CPU time of the relay's process, or of the reference's client, in seconds. MaxRSS is its most
	// memory.
	RelayCPU float64 `json:"relay_cpu_seconds,omitempty"`
	MaxRSS   int64   `json:"relay_max_rss_bytes,omitempty"`
}

// reading holds the server's meters at one moment.
type reading struct {
	wal         int64
	hot, update int64
	CPU         time.Duration
}

func (r *Rig) read(ctx context.Context) (m reading, err error) {
	err = r.Pool.QueryRow(ctx, `
SELECT pg_wal_lsn_diff(pg_current_wal_insert_lsn(), '0/0')::bigint,
       sum(pg_stat_get_tuples_hot_updated(t))::bigint, sum(pg_stat_get_tuples_updated(t))::bigint
  FROM unnest(ARRAY['weir.deliveries'::regclass, to_regclass('weir_floor.items')]) t`).Scan(&m.wal, &m.hot, &m.update)
	if err != nil {
		return m, fmt.Errorf("read the server's statistics: %w", err)
	}
	if r.Backend != 0 {
		m.CPU, err = process.FamilyCPU(r.Backend)
	}
	return m, err
}

// Tab adds up the costs between on and off.
type Tab struct {
	Rig   *Rig
	since reading
	Sum   reading
	items int
	relay process.Cost
}

func (t *Tab) On(ctx context.Context) (err error) {
	t.since, err = t.Rig.read(ctx)
	return err
}

// Work starts counting CPU time here, to leave out that of the producers.
func (t *Tab) Work(ctx context.Context) error {
	now, err := t.Rig.read(ctx)
	t.since.CPU = now.CPU
	return err
}

// Off adds the cost of n items. A backend reports its updates when it ends, so it has to end first.
func (t *Tab) Off(ctx context.Context, n int) error {
	now, err := t.Rig.read(ctx)
	if err != nil {
		return err
	}
	t.Sum.wal += now.wal - t.since.wal
	t.Sum.hot += now.hot - t.since.hot
	t.Sum.update += now.update - t.since.update
	t.Sum.CPU += now.CPU - t.since.CPU
	t.items += n
	return nil
}

// Relayed adds the cost of a relay since before.
func (t *Tab) Relayed(before, after process.Cost) {
	t.relay.CPU += after.CPU - before.CPU
	t.relay.MaxRSS = max(t.relay.MaxRSS, after.MaxRSS)
}

func (t *Tab) Expense() Expense {
	return Expense{
		WALBytes:    Ratio(float64(t.Sum.wal), float64(t.items)),
		HOT:         Ratio(float64(t.Sum.hot), float64(t.Sum.update)),
		PostgresCPU: t.Sum.CPU.Seconds(),
		CPUPerItem:  Ratio(float64((t.Sum.CPU + t.relay.CPU).Microseconds()), float64(t.items)),
		RelayCPU:    t.relay.CPU.Seconds(),
		MaxRSS:      t.relay.MaxRSS,
	}
}

// Ratio returns a/b, or 0 if b is 0.
func Ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// Distribution summarises latencies, in milliseconds.
type Distribution struct {
	Count int64   `json:"count"`
	Mean  float64 `json:"mean_ms"`
	P10   float64 `json:"p10_ms"` // roughly without disturbances by other processes
	P50   float64 `json:"p50_ms"`
	P90   float64 `json:"p90_ms"`
	P99   float64 `json:"p99_ms"`
	P999  float64 `json:"p999_ms"`
	Max   float64 `json:"max_ms"`
}

// Histogram records latencies from a microsecond to ten minutes, with three digits. The zero value is empty.
type Histogram struct{ h *hdrhistogram.Histogram }

// Add records d. Values out of range count as the nearest limit.
func (h *Histogram) Add(d time.Duration) {
	if h.h == nil {
		h.h = hdrhistogram.New(1, (10 * time.Minute).Microseconds(), 3)
	}
	us := min(max(d.Microseconds(), 1), h.h.HighestTrackableValue())
	h.h.RecordValue(us) //nolint:errcheck // it is in the range
}

func (h *Histogram) Summary() Distribution {
	if h.h == nil {
		return Distribution{}
	}
	at := func(q float64) float64 { return float64(h.h.ValueAtQuantile(q)) / 1000 }
	return Distribution{
		Count: h.h.TotalCount(),
		Mean:  h.h.Mean() / 1000,
		P10:   at(10),
		P50:   at(50),
		P90:   at(90),
		P99:   at(99),
		P999:  at(99.9),
		Max:   float64(h.h.Max()) / 1000,
	}
}
