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
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
)

// turn is one measurement of a peer, in its own database.
type turn struct {
	*bench
	peer   peer
	name   string // of the database
	pool   *pgxpool.Pool
	stage  enqueue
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

// begin creates the database of a turn, with the peer's tables.
func (b *bench) begin(ctx context.Context, p peer) (_ *turn, err error) {
	b.turns++
	t := &turn{bench: b, peer: p, name: fmt.Sprintf("turn_%d", b.turns)}
	if err := b.administer(ctx, "CREATE DATABASE "+t.name); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, t.end(context.WithoutCancel(ctx)))
		}
	}()
	config, err := pgxpool.ParseConfig(t.url())
	if err != nil {
		return nil, err
	}
	config.MaxConns = producers + 4
	if t.pool, err = pgxpool.NewWithConfig(ctx, config); err != nil {
		return nil, err
	}
	if _, err := t.pool.Exec(ctx, `CREATE TABLE usage (number bigint PRIMARY KEY)`); err != nil {
		return nil, err
	}
	if err := p.prepare(ctx, t.pool); err != nil {
		return nil, fmt.Errorf("prepare: %w", err)
	}
	if t.stage, err = p.producer(t.pool); err != nil {
		return nil, fmt.Errorf("prepare: %w", err)
	}
	if p.keepsSlot {
		err = makeSlot(ctx, b.options, t.url())
	}
	return t, err
}

func (t *turn) url() string { return t.cluster.URL(t.name) }

func (t *turn) end(ctx context.Context) error {
	var errs []error
	if t.pool != nil {
		errs = append(errs, dropSlot(ctx, t.pool))
		t.pool.Close()
	}
	return errors.Join(append(errs, t.administer(ctx, "DROP DATABASE "+t.name+" WITH (FORCE)"))...)
}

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
func (t *turn) until(ctx context.Context, w worker, condition func() (bool, error)) error {
	return wait.Until(ctx, 100*time.Millisecond, func() (bool, error) {
		if err := w.Ended(); err != nil {
			return false, err
		}
		return condition()
	})
}

// done waits until the peer has recorded all items as done.
func (t *turn) done(ctx context.Context, w worker) error {
	return t.until(ctx, w, func() (bool, error) {
		var open bool
		err := t.pool.QueryRow(ctx, t.peer.open).Scan(&open)
		return !open, err
	})
}

// limited limits the time of a turn.
func limited(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, patience, fmt.Errorf("the turn took longer than %v", patience))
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

// worker is the process of a peer.
type worker interface {
	// Ended returns nil while the process runs.
	Ended() error
	// Cost returns what the process has used.
	Cost() (process.Cost, error)
	// Stop ends the process in order.
	Stop() error
}

// start starts the turn's peer. The peer sends all items to the receiver at url, or only the first if idle is true.
func (t *turn) start(url string, idle bool) (worker, error) {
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
	if err := command.Start(); err != nil {
		return nil, fmt.Errorf("start %v: %w", t.peer, err)
	}
	p := &child{command: command, done: make(chan struct{})}
	go func() { p.err = command.Wait(); close(p.done) }()
	return p, nil
}

// child is a second process of this program, as a peer.
type child struct {
	command *exec.Cmd
	done    chan struct{}
	err     error // after done
}

func (p *child) Ended() error {
	select {
	case <-p.done:
		return fmt.Errorf("the peer has ended: %v", p.err)
	default:
		return nil
	}
}

func (p *child) Cost() (process.Cost, error) {
	took, err := process.CPU(p.command.Process.Pid)
	return process.Cost{CPU: took}, err
}

func (p *child) Stop() error {
	if err := p.command.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-p.done:
		return p.err
	case <-time.After(10 * time.Second):
		p.command.Process.Kill() //nolint:errcheck // it may have ended by now
		<-p.done
		return nil
	}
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
