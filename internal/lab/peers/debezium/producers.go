package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
)

// An item's tenant is its number modulo tenants. As producers divides that, one connection commits all of a tenant's
// items in a flow, and so their numbers are their order.
const (
	tenants   = 1000
	producers = 8
)

// tablesSQL creates the application's tables. outbox is the manual's table for high volume.
const tablesSQL = `
CREATE TABLE usage (number bigint PRIMARY KEY);
CREATE TABLE bulk (id bigint, filler text) WITH (autovacuum_enabled = off);
CREATE TABLE outbox (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    tenant     text NOT NULL,
    kind       text NOT NULL,
    payload    jsonb NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now()
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000, vacuum_truncate = off)`

const eventsSQL = `
WITH used AS (INSERT INTO usage %s RETURNING number, 'cus_' || number %% %d AS tenant),
     events AS (SELECT *, jsonb_build_object('number', number, 'customer', tenant, 'meter', 'requests',
                                             'value', '12.5', 'timestamp', now()) AS payload
                  FROM used)`

const intoPlainSQL = `
INSERT INTO outbox (tenant, kind, payload)
SELECT tenant, 'usage', payload FROM events`

const intoWeirSQL = `
INSERT INTO weir.outbox (exporter, tenant_key, order_key, subject_ref, mode, mapping_version, payload)
SELECT 'events', tenant, %s, 'usage:' || number, 'live', '1', payload FROM events`

// insertSQL returns the statement that writes a row of the application and an item for each number of a query.
func (a arm) insertSQL(numbers string) string {
	events := fmt.Sprintf(eventsSQL, numbers, tenants)
	switch {
	case a.river:
		return events + intoRiverSQL
	case a.plain:
		return events + intoPlainSQL
	case a.ordered:
		return events + fmt.Sprintf(intoWeirSQL, "tenant")
	default:
		return events + fmt.Sprintf(intoWeirSQL, "NULL")
	}
}

func (t *turn) nextNumber(ctx context.Context) (number int, err error) {
	err = t.pool.QueryRow(ctx, `SELECT coalesce(max(number), 0) + 1 FROM usage`).Scan(&number)
	return number, err
}

// commitBacklog commits items in transactions of 10,000.
func (t *turn) commitBacklog(ctx context.Context, items int) error {
	statement := t.arm.insertSQL("SELECT generate_series($1::bigint, $2)")
	for items > 0 {
		first, err := t.nextNumber(ctx)
		if err != nil {
			return err
		}
		size := min(items, 10_000)
		if _, err := t.pool.Exec(ctx, statement, first, first+size-1); err != nil {
			return err
		}
		t.committed.Add(int64(size))
		items -= size
	}
	return nil
}

// flow is the result of single commits at a rate.
type flow struct {
	wanted      int             // commits a second
	reached     float64         // commits a second
	waits       []time.Duration // from each commit to the first arrival, sorted
	timeline    []timedWait     // the same waits, with their commits
	producerCPU time.Duration
}

// timedWait is an item's wait, and how long after the start of its flow it was committed.
type timedWait struct{ committed, wait time.Duration }

func sortedWaits(timeline []timedWait) []time.Duration {
	waits := make([]time.Duration, len(timeline))
	for i, item := range timeline {
		waits[i] = item.wait
	}
	slices.Sort(waits)
	return waits
}

func (f flow) percentile(p int) time.Duration { return f.waits[(len(f.waits)*p+99)/100-1] }

// keptPace reports whether the producers reached their rate.
func (f flow) keptPace() bool { return f.reached >= 0.98*float64(f.wanted) }

func (t *turn) flowFor(ctx context.Context, rate int, length time.Duration) (flow, error) {
	return t.flowDuring(ctx, rate, func(ctx context.Context) error { return wait.For(ctx, length) })
}

// flowDuring commits single items until meanwhile returns, and waits until the relay is done with them.
func (t *turn) flowDuring(ctx context.Context, rate int, meanwhile func(context.Context) error) (flow, error) {
	first, err := t.nextNumber(ctx)
	if err != nil {
		return flow{}, err
	}
	s := &schedule{first: first, began: time.Now(), interval: time.Second / time.Duration(rate)}
	var cpu atomic.Int64
	group, groupCtx := errgroup.WithContext(ctx)
	for producer := range producers {
		group.Go(func() error {
			took, err := t.produce(groupCtx, s, producer)
			cpu.Add(int64(took))
			return err
		})
	}
	err = meanwhile(groupCtx)
	s.over.Store(true)
	length := time.Since(s.began)
	if err := errors.Join(err, group.Wait()); err != nil {
		return flow{}, err
	}
	if err := t.awaitDelivery(ctx); err != nil {
		return flow{}, err
	}
	timeline, err := t.readWaits(ctx, s)
	if err != nil {
		return flow{}, err
	}
	waits := sortedWaits(timeline)
	reached := float64(len(waits)) / length.Seconds()
	return flow{wanted: rate, reached: reached, waits: waits, timeline: timeline, producerCPU: time.Duration(cpu.Load())}, nil
}

// schedule gives each item of a flow its own time, whatever the relay does.
type schedule struct {
	first    int
	began    time.Time
	interval time.Duration
	over     atomic.Bool
}

// produce commits one producer's share of a flow, and returns the CPU time of its backend.
func (t *turn) produce(ctx context.Context, s *schedule, producer int) (time.Duration, error) {
	conn := t.connections[producer]
	statement := t.arm.insertSQL("VALUES ($1)")
	return process.BackendCPU(conn, func() (err error) {
		for i := producer; ; i += producers {
			time.Sleep(time.Until(s.began.Add(time.Duration(i) * s.interval)))
			if s.over.Load() && i > 0 { // no flow is empty
				return nil
			}
			if queue, isRiver := t.product.(riverQueue); isRiver {
				err = queue.commit(ctx, conn, s.first+i)
			} else {
				_, err = conn.Exec(ctx, statement, s.first+i)
			}
			if err != nil {
				return fmt.Errorf("commit an item: %w", err)
			}
			t.committed.Add(1)
		}
	})
}

// readWaits returns the times from commit to arrival of a flow's items.
func (t *turn) readWaits(ctx context.Context, s *schedule) ([]timedWait, error) {
	rows, err := t.pool.Query(ctx, `SELECT number, pg_xact_commit_timestamp(xmin) FROM usage WHERE number >= $1`, s.first)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (timedWait, error) {
		var number int
		var committed time.Time
		if err := row.Scan(&number, &committed); err != nil {
			return timedWait{}, err
		}
		arrived, err := t.arrivals.of(number)
		return timedWait{committed: committed.Sub(s.began), wait: arrived.Sub(committed)}, err
	})
}
