package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
)

// drain starts a peer on a backlog, and records how many items a second it delivers: from the first call to the commit
// that records the last item as done. With an idle backlog, weir makes no call, so its time begins a little earlier,
// with its first claim.
func (t *turn) drain(ctx context.Context, f *figures, load backlog) error {
	if err := t.enqueue(ctx, load.items); err != nil {
		return err
	}
	if err := t.vacuum(ctx); err != nil {
		return err
	}
	if err := t.deliver(ctx, load); err != nil {
		return err
	}
	var read time.Time
	if t.peer.work == nil { // weir's counts are those of the log that it has read
		err := t.until(ctx, func() (bool, error) {
			n, err := t.worker.Metric(ctx, "weir_items", `state="accepted"`)
			return err == nil && int(n) == load.items, nil
		})
		if err != nil {
			return err
		}
		read = time.Now()
	}

	began, err := t.began(ctx)
	if err != nil {
		return err
	}
	var finished time.Time
	var done int
	if err := t.pool.QueryRow(ctx, t.peer.finished).Scan(&finished, &done); err != nil {
		return fmt.Errorf("read how long the backlog took: %w", err)
	}
	if done != load.items {
		return fmt.Errorf("need %d items done, %d are", load.items, done)
	}
	name := "calls/s"
	if load.idle {
		name = "drain/s"
		f.ReadAfter = append(f.ReadAfter, max(0, read.Sub(finished)).Seconds())
	}
	f.add(column{name, backlogs, true}, float64(done)/finished.Sub(began).Seconds())
	return nil
}

// backlog describes the items that wait when a peer starts.
type backlog struct {
	items int
	idle  bool          // nothing is sent, to measure only the peer's own work
	delay time.Duration // of each response, if items are sent
}

// batch is how many items of a backlog are committed at once.
const batch = 10_000

func (t *turn) enqueue(ctx context.Context, n int) error {
	for first := 1; first <= n; first += batch {
		items := newItems(int64(first), min(batch, n-first+1))
		err := pgx.BeginFunc(ctx, t.pool, func(tx pgx.Tx) error { return t.stage(ctx, tx, items) })
		if err != nil {
			return fmt.Errorf("enqueue: %w", err)
		}
	}
	return nil
}

// began returns when the first item was taken.
func (t *turn) began(ctx context.Context) (at time.Time, err error) {
	if t.peer.work == nil {
		err = t.pool.QueryRow(ctx, `SELECT min(first_attempt_at) FROM weir.deliveries`).Scan(&at)
		return at, err
	}
	arrivals, _ := t.receiver.arrivals()
	if len(arrivals) == 0 {
		return at, errors.New("no item arrived")
	}
	return slices.MinFunc(slices.Collect(maps.Values(arrivals)), time.Time.Compare), nil
}

// producers is how many connections commit items, so that one slow commit doesn't delay the next ones.
const producers = 4

// produce commits n items with the numbers from first on, rate a second. Each has its own transaction, with a row of
// the producer's own. The load is an open loop: producers wait neither for the peer nor for earlier items. It
// returns the CPU time of the producers' backends.
func (t *turn) produce(ctx context.Context, rate float64, first int64, n int) (time.Duration, error) {
	var next, took atomic.Int64
	from := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	for range producers {
		group.Go(func() error {
			conn, err := t.pool.Acquire(ctx)
			if err != nil {
				return err
			}
			defer conn.Release()
			cpu, err := process.BackendCPU(conn.Conn(), func() (err error) {
				for i := next.Add(1) - 1; i < int64(n) && err == nil; i = next.Add(1) - 1 {
					if err := wait.For(ctx, time.Until(from.Add(time.Duration(float64(i)/rate*float64(time.Second))))); err != nil {
						return err
					}
					err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return t.commit(ctx, tx, newItem(first+i)) })
				}
				return fetch.Wrap("enqueue", err)
			})
			took.Add(int64(cpu))
			return err
		})
	}
	err := group.Wait()
	return time.Duration(took.Load()), err
}

func (t *turn) commit(ctx context.Context, tx pgx.Tx, it item) error {
	if _, err := tx.Exec(ctx, `INSERT INTO usage VALUES ($1)`, it.Number); err != nil {
		return err
	}
	return t.stage(ctx, tx, []item{it})
}

// The first items of each turn aren't measured. Those of the past are done before the tables are analysed: with the
// statistics of empty tables, Postgres would keep plans that scan them. Connections and plans are created for the others.
const (
	past   = 1000
	warmUp = past + 100
)

// latency measures a peer that delivers what is committed at a steady rate. As the measured items begin, the
// application fills a table of its own with bulk rows, unless that is 0.
func (t *turn) latency(ctx context.Context, f *figures, rate float64, bulk int) (err error) {
	if err := t.enqueue(ctx, past); err != nil {
		return err
	}
	if err := t.deliver(ctx, backlog{}); err != nil {
		return err
	}
	if err := t.vacuum(ctx); err != nil {
		return err
	}

	n := int(rate * t.slice.Seconds())
	var enqueue, before, after, filled time.Duration
	for _, load := range []struct{ first, n, bulk int }{{1 + past, warmUp - past, 0}, {1 + warmUp, n, bulk}} {
		var application errgroup.Group
		application.Go(func() (err error) {
			filled, err = t.fill(ctx, load.bulk)
			return err
		})
		enqueue, err = t.produce(ctx, rate, int64(load.first), load.n)
		if err = errors.Join(err, application.Wait()); err != nil {
			return err
		}
		sent := load.first + load.n - 1
		if err := t.until(ctx, func() (bool, error) { return t.receiver.count() >= sent, nil }); err != nil {
			return fmt.Errorf("need %d items, %d arrived: %w", sent, t.receiver.count(), err)
		}
		if err := t.done(ctx); err != nil {
			return err
		}
		before = after
		if after, err = t.cpu(ctx); err != nil {
			return err
		}
	}

	arrivals, repeats := t.receiver.arrivals()
	took, err := t.waits(ctx, arrivals)
	if err != nil {
		return err
	}
	if len(took) != n {
		return fmt.Errorf("need %d items, %d were committed", n, len(took))
	}
	f.Repeats += repeats
	add := func(name string, value float64) {
		c := atRate(name, rate)
		if bulk > 0 {
			c.Load += fmt.Sprintf(" beside an INSERT of %d rows", bulk)
		}
		f.add(c, value)
	}
	add("p50 ms", quantile(took, 0.50))
	add("p99 ms", quantile(took, 0.99))
	if bulk > 0 {
		add("INSERT ms", filled.Seconds()*1000)
		return nil
	}
	add("enqueue µs", float64(enqueue.Microseconds())/float64(n))    // of its producer's backend
	add("CPU µs", float64((after-before).Microseconds())/float64(n)) // of all of Postgres and the peer
	return nil
}

// fill inserts rows into a new table with one statement, and returns how long that took.
func (t *turn) fill(ctx context.Context, rows int) (time.Duration, error) {
	if rows == 0 {
		return 0, nil
	}
	if _, err := t.pool.Exec(ctx, `CREATE TABLE application (id bigint, note text)`); err != nil {
		return 0, err
	}
	began := time.Now()
	_, err := t.pool.Exec(ctx, `INSERT INTO application SELECT g, 'row ' || g FROM generate_series(1, $1::int) g`, rows)
	return time.Since(began), err
}

// waits returns how long the measured items took from their commit to their arrival, sorted. Postgres takes a commit's time
// before the commit is durable and visible, so the result includes a time in which nobody could have sent the item.
func (t *turn) waits(ctx context.Context, arrivals map[int64]time.Time) (took []time.Duration, err error) {
	const sql = `SELECT number, pg_xact_commit_timestamp(xmin) FROM usage WHERE number > $1`
	var number int64
	var commit time.Time
	err = fetch.Rows(ctx, t.pool, "read the commits", sql, warmUp).Each([]any{&number, &commit}, func() error {
		took = append(took, arrivals[number].Sub(commit))
		return nil
	})
	slices.Sort(took)
	return took, err
}

// quantile returns a quantile of sorted durations, in milliseconds.
func quantile(sorted []time.Duration, q float64) float64 {
	at := int(q * float64(len(sorted)))
	return sorted[min(at, len(sorted)-1)].Seconds() * 1000
}
