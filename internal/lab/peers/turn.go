package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"

	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/script"
)

// turn is one measurement of a peer, in its own database.
type turn struct {
	*bench
	peer   peer
	name   string // of the database
	pool   *pgxpool.Pool
	stage  enqueue
	worker *process.Relay // the peer's process, once it is started
	undo   script.Cleanup
	detour string // the URL by which the peer reaches the database, if it isn't the direct one
}

// peer is one way to deliver items, with its settings.
type peer struct {
	name     string
	settings string
	// prepare creates the tables.
	prepare func(context.Context, *pgxpool.Pool) error
	// producer returns the function that enqueues items.
	producer func(*pgxpool.Pool) (enqueue, error)
	// work delivers until the context ends. It is nil for weir, which runs as `weir run`.
	work func(context.Context, *pgxpool.Pool, target) error
	// keepsSlot says that its slot is older than any item, so that it reads a backlog in the log too.
	keepsSlot bool
	// open is the query that returns whether any item isn't recorded as done.
	open string
	// finished is the query that returns when the last item was recorded as done, and how many are.
	finished string
}

// take gives a peer a turn in a new database, with the peer's tables. It may last longer than patience by extra.
func (b *bench) take(ctx context.Context, p peer, extra time.Duration, do func(context.Context, *turn) error) (err error) {
	lasting := context.WithoutCancel(ctx)
	ctx, cancel := limited(ctx, extra)
	defer cancel()
	b.turns++
	t := &turn{bench: b, peer: p, name: fmt.Sprintf("turn_%d", b.turns)}
	defer func() { err = errors.Join(err, t.undo.Close()) }()
	if err := b.administer(ctx, "CREATE DATABASE "+t.name); err != nil {
		return err
	}
	t.undo.Defer(func() error { return b.administer(lasting, "DROP DATABASE "+t.name+" WITH (FORCE)") })
	config, err := pgxpool.ParseConfig(t.url())
	if err != nil {
		return err
	}
	config.MaxConns = producers + 4
	if t.pool, err = pgxpool.NewWithConfig(ctx, config); err != nil {
		return err
	}
	t.undo.DeferFunc(t.pool.Close)
	t.undo.Defer(func() error { return dropSlot(lasting, t.pool) })
	if _, err := t.pool.Exec(ctx, `CREATE TABLE usage (number bigint PRIMARY KEY)`); err != nil {
		return err
	}
	if err := p.prepare(ctx, t.pool); err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	if t.stage, err = p.producer(t.pool); err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	if p.keepsSlot {
		if err := makeSlot(ctx, b.options, t.url()); err != nil {
			return err
		}
	}
	return do(ctx, t)
}

// creates returns a peer's prepare that runs statements.
func creates(sql string) func(context.Context, *pgxpool.Pool) error {
	return func(ctx context.Context, pool *pgxpool.Pool) error {
		_, err := pool.Exec(ctx, sql)
		return err
	}
}

// insertsInto returns the producer of a peer whose table has each item as its payload.
func insertsInto(table string) func(*pgxpool.Pool) (enqueue, error) {
	sql := `INSERT INTO ` + table + ` (payload) SELECT jsonb_array_elements($1::jsonb)`
	return func(*pgxpool.Pool) (enqueue, error) {
		return func(ctx context.Context, tx pgx.Tx, items []item) error {
			_, err := tx.Exec(ctx, sql, items)
			return err
		}, nil
	}
}

func (t *turn) url() string { return t.cluster.URL(t.name) }

func (b *bench) administer(ctx context.Context, statement string) error {
	pool, err := pgxpool.New(ctx, b.cluster.URL("postgres"))
	if err != nil {
		return err
	}
	defer pool.Close()
	_, err = pool.Exec(ctx, statement)
	return err
}

// vacuum does now what autovacuum would do later, in the middle of a measurement.
func (t *turn) vacuum(ctx context.Context) error {
	_, err := t.pool.Exec(ctx, "VACUUM (ANALYZE)")
	return err
}

// until polls a condition, and returns an error if the peer's process has ended.
func (t *turn) until(ctx context.Context, condition func() (bool, error)) error {
	return t.worker.AwaitEvery(ctx, 100*time.Millisecond, condition)
}

// done waits until the peer has recorded all items as done.
func (t *turn) done(ctx context.Context) error {
	return t.until(ctx, func() (bool, error) {
		var open bool
		err := t.pool.QueryRow(ctx, t.peer.open).Scan(&open)
		return !open, err
	})
}

// deliver starts the turn's peer, and waits until it has recorded the backlog as done.
func (t *turn) deliver(ctx context.Context, load backlog) (err error) {
	t.receiver.reset(load.delay)
	if t.worker, err = t.start(t.receiver.URL, load.idle); err != nil {
		return err
	}
	t.undo.Defer(func() error {
		if err := t.worker.Stop(); err != nil || t.peer.work == nil {
			return err
		}
		if exit, failed := errors.AsType[*exec.ExitError](t.worker.Wait()); failed && exit.Exited() {
			return exit
		}
		return nil
	})
	return t.done(ctx)
}

// limited limits the time of a turn.
func limited(ctx context.Context, extra time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, patience+extra, fmt.Errorf("the turn took longer than %v", patience+extra))
}

// enqueue adds items as part of a transaction, as a producer does that uses the peer.
type enqueue func(ctx context.Context, tx pgx.Tx, items []item) error

// peers returns weir, its bounds, and then the others, each with its defaults and tuned.
func peers() []peer {
	return []peer{
		weir(),
		floorPeer(),
		floorOnWeirsTables(),
		floorOfWeirsParts(),
		riverPeer("defaults, 100 workers", riverDefaults()),
		riverPeer("like its own benchmark: fetch each 2–20 ms, 2,000 workers", riverTuned(2*time.Millisecond, 20*time.Millisecond, 2000)),
		riverPeer("most workers: fetch each 1–20 ms, 10,000 workers", riverTuned(river.FetchCooldownMin, 20*time.Millisecond, river.QueueNumWorkersMax)),
		riverPeer("most often: fetch each 1 ms, 1,000 workers", riverTuned(river.FetchCooldownMin, river.FetchPollIntervalMin, 1000)),
		watermillPeer("defaults: poll 1 s, batches of 100", watermillDefaults),
		watermillPeer("poll 10 ms, batches of 1,000", watermillTuned),
		pollerPeer("every 200 ms, batches of 100, one call at a time", pollerPlain),
		pollerPeer("every 20 ms, batches of 1,000, 16 calls at a time", pollerTuned),
	}
}

// quiet returns a logger for the libraries, which only logs warnings and errors.
func quiet() *slog.Logger {
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (p peer) String() string { return p.name + " (" + p.settings + ")" }

// start starts the turn's peer. The peer sends all items to the receiver at url, or only the first if idle is true.
func (t *turn) start(url string, idle bool) (*process.Relay, error) {
	database := cmp.Or(t.detour, t.url())
	if t.peer.work == nil {
		if idle {
			url = ""
		}
		return startWeir(t.options, database, url)
	}
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	command := exec.Command(program, workCommand, "-peer", t.peer.String(), "-receiver", url, fmt.Sprintf("-idle=%t", idle))
	command.Env = append(os.Environ(), databaseVariable+"="+database) // other users can read arguments
	command.Stdout, command.Stderr = t.log, t.log
	return process.StartOther(command)
}

// workCommand is the argument that makes this program a peer's process.
const workCommand = "work"

// databaseVariable is the variable with the URL of the peer's database.
const databaseVariable = "PEER_DATABASE_URL"

// work runs a peer until the context ends.
func work(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet(workCommand, flag.ContinueOnError)
	name := flags.String("peer", "", "")
	receiver := flags.String("receiver", "", "")
	idle := flags.Bool("idle", false, "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	do := postTo(*receiver)
	if *idle {
		do = nothing(do)
	}
	for _, p := range peers() {
		if p.String() != *name || p.work == nil {
			continue
		}
		pool, err := pgxpool.New(ctx, os.Getenv(databaseVariable))
		if err != nil {
			return err
		}
		defer pool.Close()
		if err := p.work(ctx, pool, target{*receiver, *idle, do}); err != nil && ctx.Err() == nil {
			return err
		}
		return nil
	}
	return fmt.Errorf("there is no peer %q", *name)
}
