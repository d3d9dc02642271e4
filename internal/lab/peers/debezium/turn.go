package main

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
)

// product is weir, Debezium or River.
type product interface {
	// prepare writes the settings, and installs what the database needs.
	prepare(context.Context) error
	start() (*process.Relay, error)
	warmUp(context.Context) error
	// finished reports whether no work is left for the items that have arrived.
	finished(context.Context) (bool, error)
	// resumable reports whether a new process would go on where this one is.
	resumable() bool
}

// turn is one arm's part of a round, on a Postgres of its own.
type turn struct {
	*comparison
	arm      arm
	topic    string
	home     string // the relay's folder
	listen   string // the relay's own HTTP address
	address  string // the webhook's URL, or the broker's host:port
	database string // a URL

	pool        *pgxpool.Pool
	connections [producers]*pgx.Conn
	committed   atomic.Int64
	arrivals    *arrivals
	product     product
	relay       *process.Relay
}

func (t *turn) run(ctx context.Context) (err error) {
	if t.home, err = os.MkdirTemp(t.dir, "turn-"); err != nil {
		return err
	}
	closeDestination, err := t.openDestination(ctx)
	if err != nil {
		return err
	}
	defer closeDestination()
	cluster, err := postgres.Start(ctx, postgres.Options{
		Dir:           t.postgresDir,
		SharedBuffers: "1GB",
		// No checkpoints: each would slow down only one trial.
		Settings: map[string]string{"track_commit_timestamp": "on", "max_wal_size": "16GB", "checkpoint_timeout": "1h"},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Stop()) }()
	t.database = cluster.URL("postgres")
	if t.pool, err = pgxpool.New(ctx, t.database); err != nil {
		return err
	}
	defer t.pool.Close()
	for i := range t.connections {
		if t.connections[i], err = pgx.Connect(ctx, t.database); err != nil {
			return err
		}
		defer t.connections[i].Close(ctx)
	}
	if err := t.startRelay(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.relay.Kill()) }()
	return t.runTrials(ctx)
}

// openDestination returns the function that closes it.
func (t *turn) openDestination(ctx context.Context) (_ func(), err error) {
	t.arrivals = newArrivals(t.arm.ordered)
	if t.arm.destination == webhook {
		server := httptest.NewServer(t.arrivals)
		t.address = server.URL
		return server.Close, nil
	}
	if t.broker == nil {
		if t.broker, err = t.startBroker(ctx); err != nil {
			return nil, fmt.Errorf("start Kafka: %w", err)
		}
	}
	ctx, cancel := t.limited(ctx)
	defer cancel()
	client, err := t.broker.consume(ctx, t.topic, t.arrivals.add)
	if err != nil {
		return nil, err
	}
	t.address = t.broker.address
	return client.Close, nil
}

func (t *turn) startRelay(ctx context.Context) (err error) {
	if _, err := t.pool.Exec(ctx, tablesSQL); err != nil {
		return err
	}
	if t.listen, err = process.FreeAddress(); err != nil {
		return err
	}
	switch {
	case t.arm.debezium:
		t.product = &debezium{turn: t}
	case t.arm.river:
		if t.product, err = newRiverQueue(t); err != nil {
			return err
		}
	default:
		t.product = weir{turn: t}
	}
	if err := t.product.prepare(ctx); err != nil {
		return err
	}
	t.relay, err = t.product.start()
	return err
}

// runTrials leaves the crash for the end, since the new process is cold, and has another peak of memory.
func (t *turn) runTrials(ctx context.Context) error {
	trials := []trial{{name: "warm-up", run: (*turn).warmUp}}
	trials = append(trials, t.trials...)
	trials = append(trials, trial{name: "memory", run: (*turn).measureMemory})
	if t.crash && !t.arm.river {
		trials = append(trials, trial{name: "crash", run: (*turn).measureCrash})
	}
	for _, next := range trials {
		ctx, cancel := t.limitedAfter(ctx, next.extra)
		err := next.run(t, ctx)
		cancel()
		if err != nil {
			return fmt.Errorf("trial %s: %w", next.name, err)
		}
	}
	return nil
}

func (c *comparison) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	return c.limitedAfter(ctx, 0)
}

func (c *comparison) limitedAfter(ctx context.Context, extra time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, extra+c.patience, fmt.Errorf("not done within the -patience of %v", c.patience))
}

func (t *turn) warmUp(ctx context.Context) error {
	if !t.arm.river { // it has no stream
		const streams = `SELECT EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')`
		if err := t.relay.AwaitTrue(ctx, t.pool, streams); err != nil {
			return fmt.Errorf("wait for the stream: %w", err)
		}
	}
	t.progress.Printf("%v: warming up", t.arm)
	return t.product.warmUp(ctx)
}

// warmUpBriefly is for a compiled program, which only has to open its connections, and plan its statements.
func (t *turn) warmUpBriefly(ctx context.Context) error {
	if err := t.warmUpWithBacklog(ctx, t.warmItems/10); err != nil {
		return err
	}
	_, err := t.flowFor(ctx, 500, min(time.Second, t.slice))
	return err
}

func (t *turn) warmUpWithBacklog(ctx context.Context, items int) error {
	if err := t.commitBacklog(ctx, items); err != nil {
		return err
	}
	if err := t.awaitDelivery(ctx); err != nil {
		return err
	}
	return t.vacuum(ctx)
}

// vacuum does now what autovacuum would do in the middle of a later trial.
func (t *turn) vacuum(ctx context.Context) error {
	if _, err := t.pool.Exec(ctx, "VACUUM (ANALYZE)"); err != nil {
		return err
	}
	return t.awaitWalsender(ctx)
}

// awaitDelivery waits until all items have arrived, and no work for them can spill into the next trial.
func (t *turn) awaitDelivery(ctx context.Context) error {
	committed := int(t.committed.Load())
	err := t.relay.Await(ctx, func() (bool, error) { return t.arrivals.tally().items >= committed, nil })
	arrived := t.arrivals.tally()
	if arrived.fault != nil {
		return arrived.fault
	}
	if err != nil {
		return fmt.Errorf("%d of %d items haven't arrived: %w", committed-arrived.items, committed, err)
	}
	if err := t.relay.Await(ctx, func() (bool, error) { return t.product.finished(ctx) }); err != nil {
		return fmt.Errorf("wait until the items are recorded as done: %w", err)
	}
	return t.awaitWalsender(ctx)
}

// awaitWalsender waits until the walsender has decoded all WAL so far.
func (t *turn) awaitWalsender(ctx context.Context) error {
	// The flushed WAL may end amid a record. With an id, this transaction writes a commit, which flushes the rest.
	const query = `SELECT pg_current_wal_flush_lsn()::text FROM pg_current_xact_id()`
	var end string
	if err := t.pool.QueryRow(ctx, query).Scan(&end); err != nil {
		return err
	}
	return t.relay.AwaitTrue(ctx, t.pool, `SELECT NOT EXISTS (SELECT FROM pg_stat_replication WHERE sent_lsn < $1::pg_lsn)`, end)
}

func (t *turn) ask(ctx context.Context, query string, args ...any) (yes bool, err error) {
	err = t.pool.QueryRow(ctx, query, args...).Scan(&yes)
	return yes, err
}

func (t *turn) record(figure string, value float64) {
	t.progress.Printf("%v: %s: %s", t.arm, figure, formatFigure(value))
	t.report.add(t.arm, figure, value)
}

func (t *turn) note(format string, args ...any) {
	text := fmt.Sprintf("%v: %s.", t.arm, fmt.Sprintf(format, args...))
	t.progress.Print(text)
	t.report.note(text)
}
