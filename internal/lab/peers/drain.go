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

// drain starts a peer on a backlog, and returns how many items a second it delivers: from the first call to the commit
// that records the last item as done. With an idle backlog, weir makes no call, so its time begins a little earlier,
// with its first claim.
func (b *bench) drain(ctx context.Context, p peer, load backlog) (_ drained, err error) {
	ctx, cancel := limited(ctx)
	defer cancel()
	t, err := b.begin(ctx, p)
	if err != nil {
		return drained{}, err
	}
	defer func() { err = errors.Join(err, t.end(context.WithoutCancel(ctx))) }()
	if err := t.enqueue(ctx, load.items); err != nil {
		return drained{}, err
	}
	if err := t.vacuum(ctx); err != nil {
		return drained{}, err
	}
	b.receiver.reset(load.delay)
	w, err := t.start(b.receiver.url, load.idle)
	if err != nil {
		return drained{}, err
	}
	defer func() { err = errors.Join(err, w.Stop()) }()
	if err := t.done(ctx, w); err != nil {
		return drained{}, err
	}
	var read time.Time
	if relay, ok := w.(*process.Relay); ok { // its counts are those of the log that it has read
		err := t.until(ctx, w, func() (bool, error) {
			n, err := relay.Metric(ctx, "weir_items", `state="accepted"`)
			return err == nil && int(n) == load.items, nil
		})
		if err != nil {
			return drained{}, err
		}
		read = time.Now()
	}
	return t.drained(ctx, load.items, read)
}

// drained is the result of a drain.
type drained struct {
	rate      float64       // items a second
	readAfter time.Duration // from the last item until weir had read the log to its end; 0 for the others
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

func (t *turn) drained(ctx context.Context, n int, read time.Time) (drained, error) {
	began, err := t.began(ctx)
	if err != nil {
		return drained{}, err
	}
	var finished time.Time
	var done int
	if err := t.pool.QueryRow(ctx, t.peer.finished).Scan(&finished, &done); err != nil {
		return drained{}, fmt.Errorf("read how long the backlog took: %w", err)
	}
	if done != n {
		return drained{}, fmt.Errorf("need %d items done, %d are", n, done)
	}
	return drained{float64(done) / finished.Sub(began).Seconds(), max(0, read.Sub(finished))}, nil
}

// began returns when the first item was taken.
func (t *turn) began(ctx context.Context) (at time.Time, err error) {
	if t.peer.work == nil {
		err = t.pool.QueryRow(ctx, `SELECT min(first_attempt_at) FROM weir.deliveries`).Scan(&at)
		return at, err
	}
	arrivals, _ := t.receiver.arrivals()
	for _, arrived := range arrivals {
		if at.IsZero() || arrived.Before(at) {
			at = arrived
		}
	}
	if at.IsZero() {
		return at, errors.New("no item arrived")
	}
	return at, nil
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
			backend := int(conn.Conn().PgConn().PID())
			before, err := process.ThreadCPU(backend)
			if err != nil {
				return err
			}
			for {
				i := next.Add(1) - 1
				if i >= int64(n) {
					after, err := process.ThreadCPU(backend)
					took.Add(int64(after - before))
					return err
				}
				if err := wait.For(ctx, time.Until(from.Add(time.Duration(float64(i)/rate*float64(time.Second))))); err != nil {
					return err
				}
				err := pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return t.commit(ctx, tx, newItem(first+i)) })
				if err != nil {
					return fmt.Errorf("enqueue: %w", err)
				}
			}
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

// spread is the result of one turn: the times from the commit to the arrival of the request, in milliseconds.
type spread struct {
	p50, p99 float64
	filled   float64 // how long the application's bulk took
	repeats  int
	// Microseconds of CPU time for each item: of its producer's backend, and of all of Postgres and the peer.
	enqueue, cpu float64
}

// latency measures a peer that delivers what is committed at a steady rate. As the measured items begin, the
// application fills a table of its own with bulk rows, unless that is 0.
func (b *bench) latency(ctx context.Context, p peer, rate float64, bulk int) (_ spread, err error) {
	ctx, cancel := limited(ctx)
	defer cancel()
	t, err := b.begin(ctx, p)
	if err != nil {
		return spread{}, err
	}
	defer func() { err = errors.Join(err, t.end(context.WithoutCancel(ctx))) }()
	if err := t.enqueue(ctx, past); err != nil {
		return spread{}, err
	}
	b.receiver.reset(0)
	w, err := t.start(b.receiver.url, false)
	if err != nil {
		return spread{}, err
	}
	defer func() { err = errors.Join(err, w.Stop()) }()
	if err := t.done(ctx, w); err != nil {
		return spread{}, err
	}
	if err := t.vacuum(ctx); err != nil {
		return spread{}, err
	}
	n := int(rate * b.slice.Seconds())
	var enqueue, before, after time.Duration
	var filled time.Duration
	for _, load := range []struct{ first, n, bulk int }{{1 + past, warmUp - past, 0}, {1 + warmUp, n, bulk}} {
		var application errgroup.Group
		application.Go(func() (err error) {
			filled, err = t.fill(ctx, load.bulk)
			return err
		})
		enqueue, err = t.produce(ctx, rate, int64(load.first), load.n)
		if err = errors.Join(err, application.Wait()); err != nil {
			return spread{}, err
		}
		sent := load.first + load.n - 1
		err := t.until(ctx, w, func() (bool, error) { return b.receiver.count() >= sent, nil })
		if err != nil {
			return spread{}, fmt.Errorf("need %d items, %d arrived: %w", sent, b.receiver.count(), err)
		}
		if err := t.done(ctx, w); err != nil {
			return spread{}, err
		}
		before = after
		if after, err = t.cpu(ctx, w); err != nil {
			return spread{}, err
		}
	}
	s, err := t.spread(ctx, n)
	s.enqueue, s.cpu = float64(enqueue.Microseconds())/float64(n), float64((after-before).Microseconds())/float64(n)
	s.filled = filled.Seconds() * 1000
	return s, err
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

// spread returns how long the last n items took from their commit to their arrival. Postgres takes a commit's time
// before the commit is durable and visible, so the result includes a time in which nobody could have sent the item.
func (t *turn) spread(ctx context.Context, n int) (spread, error) {
	arrivals, repeats := t.receiver.arrivals()
	rows, err := t.pool.Query(ctx, `SELECT number, pg_xact_commit_timestamp(xmin) FROM usage WHERE number > $1`, warmUp)
	if err != nil {
		return spread{}, err
	}
	defer rows.Close()
	var took []time.Duration
	for rows.Next() {
		var number int64
		var commit time.Time
		if err := rows.Scan(&number, &commit); err != nil {
			return spread{}, err
		}
		took = append(took, arrivals[number].Sub(commit))
	}
	if err := rows.Err(); err != nil {
		return spread{}, err
	}
	if len(took) != n {
		return spread{}, fmt.Errorf("need %d items, %d were committed", n, len(took))
	}
	slices.Sort(took)
	return spread{p50: quantile(took, 0.50), p99: quantile(took, 0.99), repeats: repeats}, nil
}

// quantile returns a quantile of sorted durations, in milliseconds.
func quantile(sorted []time.Duration, q float64) float64 {
	at := int(q * float64(len(sorted)))
	return sorted[min(at, len(sorted)-1)].Seconds() * 1000
}
