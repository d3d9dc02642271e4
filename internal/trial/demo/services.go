package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/usage"
)

// metering stands for the services that record raw usage in the demo. It holds what they have committed.
type metering struct {
	pool *connect.Pool
	now  time.Time

	mu     sync.Mutex
	rows   int
	value  float64 // a sum of quarters, so it is exact
	undone int     // rows that were rolled back
	// byCustomer has the parts of value.
	byCustomer map[string]float64
}

// usageMeter is the meter of the raw usage, in weir and at Stripe.
const usageMeter = "requests"

// usageCustomers is how many customers have raw usage.
const usageCustomers = 3

func usageCustomer(i int) string { return fmt.Sprint("cus_DemoUsage", i%usageCustomers) }

// events makes up n events of three customers in the last three full hours.
func (m *metering) events(n int) []usage.Event {
	events := make([]usage.Event, n)
	for i := range events {
		events[i] = usage.Event{
			TenantKey: usageCustomer(i), Meter: usageMeter, Value: fmt.Sprint(float64(1+i%7) / 4),
			At: m.now.Truncate(time.Hour).Add(-time.Duration(1+i/3%3)*time.Hour + time.Duration(i%3600)*time.Second),
		}
	}
	return events
}

// committed records what was committed, and how many rows were not.
func (m *metering) committed(events []usage.Event, undone int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.undone += undone
	for _, e := range events {
		value, err := strconv.ParseFloat(e.Value, 64)
		if err != nil {
			panic(err) // events made it
		}
		m.value += value
		m.byCustomer[e.TenantKey] += value
		m.rows++
	}
}

// run has three services record usage at the same time, each in its own way.
func (m *metering) run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return repeat(200, func() error { return m.record(ctx, m.events(5)) }) })
	group.Go(func() error { return repeat(10, func() error { return m.copy(ctx, m.events(1000)) }) })
	group.Go(func() error { return repeat(50, func() error { return m.hesitate(ctx) }) })
	return group.Wait()
}

func repeat(n int, f func() error) error {
	for range n {
		if err := f(); err != nil {
			return fmt.Errorf("record usage: %w", err)
		}
	}
	return nil
}

func record(ctx context.Context, tx pgx.Tx, events ...usage.Event) error {
	_, err := usage.Record(ctx, tx, events...)
	return err
}

func (m *metering) record(ctx context.Context, events []usage.Event) error {
	err := pgx.BeginFunc(ctx, m.pool, func(tx pgx.Tx) error { return record(ctx, tx, events...) })
	if err == nil {
		m.committed(events, 0)
	}
	return err
}

func (m *metering) copy(ctx context.Context, events []usage.Event) error {
	err := pgx.BeginFunc(ctx, m.pool, func(tx pgx.Tx) error {
		_, err := usage.Copy(ctx, tx, slices.Values(events))
		return err
	})
	if err == nil {
		m.committed(events, 0)
	}
	return err
}

// hesitate records usage around a savepoint to which it rolls back, and rolls back a transaction of its own.
func (m *metering) hesitate(ctx context.Context) error {
	kept, undone := m.events(2), m.events(3)
	err := pgx.BeginFunc(ctx, m.pool, func(tx pgx.Tx) error {
		if err := record(ctx, tx, kept[0]); err != nil {
			return err
		}
		if err := undo(ctx, tx, undone); err != nil {
			return err
		}
		return pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error { return record(ctx, savepoint, kept[1]) })
	})
	if err != nil {
		return err
	}
	m.committed(kept, 2*len(undone))
	return undo(ctx, m.pool, undone)
}

// undo records events in a transaction, or in a savepoint of one, and rolls it back.
func undo(ctx context.Context, in interface {
	Begin(ctx context.Context) (pgx.Tx, error)
}, events []usage.Event) error {
	tx, err := in.Begin(ctx)
	if err != nil {
		return err
	}
	return errors.Join(record(ctx, tx, events...), tx.Rollback(ctx))
}

// subscribedAt returns when the subscriptions for the raw usage begin.
func (m *metering) subscribedAt() time.Time {
	return m.now.Truncate(time.Hour).Add(-24 * time.Hour)
}
