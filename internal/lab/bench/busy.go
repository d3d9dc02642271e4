package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
)

// busy measures the latency beside the application's bulk.
func (m *latencies) busy(ctx context.Context) (*Busy, error) {
	all := newHistogram()
	var inserts, ratios []float64
	for round := range m.options.Rounds {
		name := fmt.Sprint("busy.", round)
		m.step(fmt.Sprintf("turn %d: beside an INSERT of %d rows", round, m.options.Busy))
		insert, arrivals, err := m.besideBulk(ctx, name)
		if err != nil {
			return nil, err
		}
		turn := newHistogram()
		for _, a := range arrivals {
			turn.add(a.arrived)
			all.add(a.arrived)
		}
		inserts = append(inserts, ms(insert))
		ratios = append(ratios, ratio(turn.summary().P99, ms(insert)))
	}
	return &Busy{Rows: m.options.Busy, Rate: busyRate, Insert: median(inserts), Weir: all.summary(), Ratio: median(ratios)}, nil
}

// besideBulk is one turn of busy. The items and the bulk begin together.
func (m *latencies) besideBulk(ctx context.Context, name string) (insert time.Duration, arrivals []arrival, err error) {
	if err := m.dropSlot(ctx); err != nil { // or the relay would read the last turn's bulk first
		return 0, nil, err
	}
	relay, err := m.start(ctx, relay{lane: stripeLane(m.provider.address, 64)})
	if err != nil {
		return 0, nil, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := m.deliver(ctx, relay, weirLane, name+":warm", busyRate, warmUp/4); err != nil {
		return 0, nil, err
	}
	if _, err := m.pool.Exec(ctx, `CREATE TABLE public.weir_bench_application (id bigint, note text)`); err != nil {
		return 0, nil, err
	}
	defer func() {
		_, dropped := m.pool.Exec(context.WithoutCancel(ctx), `DROP TABLE public.weir_bench_application`)
		err = errors.Join(err, dropped)
	}()
	group, both := errgroup.WithContext(ctx)
	group.Go(func() error {
		began := time.Now()
		_, err := m.pool.Exec(both, `
INSERT INTO public.weir_bench_application SELECT g, 'row ' || g FROM generate_series(1, $1::int) g`, m.options.Busy)
		insert = time.Since(began)
		return err
	})
	group.Go(func() error {
		_, err := m.produce(both, weirLane, name, busyRate, max(1, int(busyRate*m.options.Slice.Seconds())), 1)
		return err
	})
	if err := group.Wait(); err != nil {
		return 0, nil, err
	}
	if err := m.settled(ctx, relay); err != nil {
		return 0, nil, err
	}
	arrivals, err = m.arrivals(ctx, m.provider, name)
	return insert, arrivals, err
}

// started measures the wait of one item behind a backlog that was enqueued while no relay ran. It leaves that backlog
// in a lane of its own.
func (m *latencies) started(ctx context.Context) (_ *Started, err error) {
	m.step(fmt.Sprintf("a start on a backlog of %d items", m.options.Backlog))
	const lane = "backlog"
	settings := relay{name: lane, lane: stripeLane(m.provider.address, 64)}
	if err := m.dropSlot(ctx); err != nil {
		return nil, err
	}
	earlier, err := m.start(ctx, settings) // leaves a slot, which has the backlog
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
	relay, err := m.start(ctx, settings)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := m.enqueue(ctx, lane, lane, 1); err != nil {
		return nil, err
	}
	waited, err := m.waitOfLast(ctx, m.provider, lane)
	return &Started{Backlog: m.options.Backlog, Insert: ms(insert), Wait: ms(waited), Ratio: ratio(ms(waited), ms(insert))}, err
}
