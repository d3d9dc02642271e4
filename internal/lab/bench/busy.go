package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// busy measures the latency beside the application's bulk.
func (m *latencies) busy(ctx context.Context) (*Busy, error) {
	var all measure.Histogram
	var inserts, p99 []float64
	for round := range m.options.Rounds {
		name := fmt.Sprint("busy.", round)
		m.Step(fmt.Sprintf("turn %d: beside an INSERT of %d rows", round, m.options.Busy))
		insert, arrivals, err := m.besideBulk(ctx, name)
		if err != nil {
			return nil, err
		}
		var turn measure.Histogram
		for _, a := range arrivals {
			turn.Add(a.Arrived)
			all.Add(a.Arrived)
		}
		inserts = append(inserts, measure.Milliseconds(insert))
		p99 = append(p99, turn.Summary().P99)
	}
	return &Busy{Rows: m.options.Busy, Rate: busyRate, Insert: median(inserts), Weir: all.Summary(), Ratio: median(ratios(p99, inserts))}, nil
}

// besideBulk is one turn of busy. The items and the bulk begin together.
func (m *latencies) besideBulk(ctx context.Context, name string) (insert time.Duration, arrivals []measure.Arrival, err error) {
	if err := m.DropSlot(ctx); err != nil { // or the relay would read the last turn's bulk first
		return 0, nil, err
	}
	relay, err := m.startSending(ctx, measure.WeirLane, m.provider)
	if err != nil {
		return 0, nil, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := m.deliver(ctx, relay, measure.WeirLane, name+":warm", busyRate, warmUp/4); err != nil {
		return 0, nil, err
	}
	if _, err := m.Pool.Exec(ctx, `CREATE TABLE public.weir_bench_application (id bigint, note text)`); err != nil {
		return 0, nil, err
	}
	defer m.drop(ctx, `DROP TABLE public.weir_bench_application`, &err)
	group, both := errgroup.WithContext(ctx)
	group.Go(func() error {
		began := time.Now()
		_, err := m.Pool.Exec(both, `
INSERT INTO public.weir_bench_application SELECT g, 'row ' || g FROM generate_series(1, $1::int) g`, m.options.Busy)
		insert = time.Since(began)
		return err
	})
	group.Go(func() error {
		_, err := m.produce(both, measure.WeirLane, name, busyRate, max(1, int(busyRate*m.options.Slice.Seconds())))
		return err
	})
	if err := group.Wait(); err != nil {
		return 0, nil, err
	}
	if err := m.settled(ctx, relay); err != nil {
		return 0, nil, err
	}
	arrivals, err = m.Arrivals(ctx, m.provider, name)
	return insert, arrivals, err
}

// started measures the wait of one item behind a backlog that was enqueued while no relay ran. It leaves that backlog
// in a lane of its own.
func (m *latencies) started(ctx context.Context) (_ *Started, err error) {
	m.Step(fmt.Sprintf("a start on a backlog of %d items", m.options.Backlog))
	const lane = "backlog"
	if err := m.DropSlot(ctx); err != nil {
		return nil, err
	}
	earlier, err := m.startSending(ctx, lane, m.provider) // leaves a slot, which has the backlog
	if err != nil {
		return nil, err
	}
	if err := earlier.Stop(); err != nil {
		return nil, err
	}
	began := time.Now()
	if err := m.bulks(ctx, lane, lane, 1, m.options.Backlog); err != nil {
		return nil, err
	}
	insert := time.Since(began)
	relay, err := m.startSending(ctx, lane, m.provider)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := m.Enqueue(ctx, lane, lane, 1); err != nil {
		return nil, err
	}
	waited, err := m.waitOfLast(ctx, m.provider, lane)
	return &Started{Backlog: m.options.Backlog, Insert: measure.Milliseconds(insert), Wait: measure.Milliseconds(waited), Ratio: measure.Ratio(measure.Milliseconds(waited), measure.Milliseconds(insert))}, err
}
