package torture

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os/exec"
	"syscall"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/script"
)

// This file has the blows in which a day passes.

// night stops everything for a day while some calls have no response yet.
func (w *world) night(ctx context.Context, s Strike) error {
	w.weather(often(30, resetAfter), often(30, failAfter), often(20, hangAfter), often(50, unavailable), often(75, limited))
	return script.InTurn(
		func() error { return w.burst(ctx, 80, false) },
		func() error { return wait.For(ctx, 150*time.Millisecond+3*s.For) },
		func() error { return w.dayLater(ctx) },
	)
}

// restore restores a backup one day after its pending items were delivered.
func (w *world) restore(ctx context.Context) error {
	primary := w.arena.cluster
	var backup *postgres.Cluster
	var since time.Time
	err := w.withPending(ctx, func() (err error) {
		since = time.Now()
		how := variant(w.plan, "snapshot of the disk", "base backup", "point in time")
		w.journal.note("backup: %s", how)
		switch how {
		case "base backup":
			backup, err = w.arena.keep(primary.Restore(ctx, nil))
		case "point in time":
			backup, err = w.arena.keep(primary.Restore(ctx, map[string]string{"recovery_target_name": "wanted"}))
		default:
			err = script.InTurn(primary.Crash,
				func() (err error) { backup, err = w.arena.keep(primary.Clone(ctx, nil)); return err },
				func() error { return primary.Restart(ctx) })
		}
		if err != nil {
			return err
		}
		return backup.Crash()
	})
	if err != nil {
		return err
	}
	return script.InTurn(
		func() error { return w.dayPasses(ctx) },
		func() error { return backup.Restart(ctx) },
		func() error { w.truth.journal.Lose(since); return w.moveTo(ctx, backup) },
	)
}

// staging copies the database, and starts a relay on the copy a day later, with a key of the same account.
func (w *world) staging(ctx context.Context) error {
	if _, err := w.duplicate(ctx, "staging"); err != nil {
		return err
	}
	if err := w.dayLater(ctx); err != nil {
		return err
	}
	r, err := w.newRelay(len(w.relays), "staging")
	if err != nil {
		return err
	}
	w.relays = append(w.relays, r)
	return r.start()
}

// copyBack replaces the database with a copy of the day before, on the same server.
func (w *world) copyBack(ctx context.Context) error {
	since, err := w.duplicate(ctx, "kept")
	if err != nil {
		return err
	}
	w.quiet.Lock()
	defer w.quiet.Unlock()
	defer w.truth.journal.Lose(since)
	return script.InTurn(
		func() error { return w.dayLater(ctx) },
		func() error { return w.vacate(ctx) },
		func() error {
			return w.arena.admin(ctx, "ALTER DATABASE "+w.database+" RENAME TO former", "ALTER DATABASE kept RENAME TO "+w.database)
		},
		func() error { return w.moveTo(ctx, w.arena.cluster) },
	)
}

// duplicate copies the database on its own server, and returns when it did.
func (w *world) duplicate(ctx context.Context, name string) (at time.Time, err error) {
	server, create := w.arena.cluster, "CREATE DATABASE "+name+" OWNER "+ownerRole
	err = w.withPending(ctx, func() error {
		w.quiet.Lock()
		defer w.quiet.Unlock()
		at = time.Now()
		return script.InTurn(
			func() error { return w.vacate(ctx) },
			variant(w.plan,
				func() error { return w.arena.admin(ctx, create+" TEMPLATE "+w.database) },
				func() error {
					if err := w.arena.admin(ctx, create); err != nil {
						return err
					}
					return dump(ctx, server.URL(w.database), server.URL(name))
				}),
			func() error { return w.moveTo(ctx, server) },
		)
	})
	return at, err
}

// withPending makes a copy while all relays are frozen and items are pending. Then it lets the relays deliver those.
func (w *world) withPending(ctx context.Context, copy func() error) error {
	w.signalAll(syscall.SIGSTOP)
	err := script.InTurn(func() error { return w.burst(ctx, 40, false) }, copy)
	w.signalAll(syscall.SIGCONT)
	if err != nil {
		return err
	}
	w.weather()
	return wait.For(ctx, 3*time.Second)
}

// vacate ends all connections to the database, and lets nobody in until moveTo.
func (w *world) vacate(ctx context.Context) error {
	w.front.Lead("")
	return w.arena.admin(ctx, "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '"+w.database+"'")
}

// dayPasses crashes the server and lets a day pass. The relays survive it, or new ones start after it. Either way no call
// from a claim of the day before is still to come: weir promises nothing about a relay that is frozen between its claim
// and its call for that long.
func (w *world) dayPasses(ctx context.Context) error {
	w.front.Lead("")
	if err := w.arena.cluster.Crash(); err != nil {
		return err
	}
	w.weather()
	w.signalAll(syscall.SIGCONT)
	var steps []func() error
	if days := uint64(w.arena.calendar.behind.Load() / int64(day)); dealt(w.plan.Seed+days, true, false, false) {
		steps = append(steps, func() error { return wait.For(ctx, longLease) })
	} else {
		for _, r := range w.relays {
			steps = append(steps, r.kill)
		}
	}
	defer w.revive()
	defer w.journal.note("a day has passed")
	return script.InTurn(append(steps,
		func() error { return w.lull(ctx, 300*time.Millisecond) },
		func() error { return w.arena.calendar.leap(day) })...)
}

// dayLater starts the same server again a day later.
func (w *world) dayLater(ctx context.Context) error {
	server := w.arena.cluster
	return script.InTurn(
		func() error { return w.dayPasses(ctx) },
		func() error { return server.Restart(ctx) },
		func() error { return w.moveTo(ctx, server) },
	)
}

// dump copies a database with pg_dump and psql.
func dump(ctx context.Context, from, to string, flags ...string) error {
	sql, err := client(ctx, from, nil, "pg_dump", flags...)
	if err == nil {
		_, err = client(ctx, to, sql, "psql", "-qX", "-v", "ON_ERROR_STOP=1")
	}
	return err
}

// client runs one of Postgres's programs on a database, and returns its output.
func client(ctx context.Context, database string, input []byte, program string, args ...string) ([]byte, error) {
	bin, err := postgres.Find(ctx)
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(database)
	if err != nil {
		return nil, err
	}
	password, _ := u.User.Password()
	command := exec.CommandContext(ctx, bin.Path(program), args...)
	command.Env = []string{"PGHOST=" + u.Hostname(), "PGPORT=" + u.Port(), "PGUSER=" + u.User.Username(), "PGPASSWORD=" + password, "PGDATABASE=" + u.Path[1:]}
	var said bytes.Buffer
	command.Stdin, command.Stderr = bytes.NewReader(input), &said
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", program, err, &said)
	}
	return out, nil
}

// moveTo leads everybody to a server.
func (w *world) moveTo(ctx context.Context, server *postgres.Cluster) error {
	w.arena.cluster = server
	w.front.Lead(address(server))
	w.journal.note("the primary is at %s", address(server))
	w.app.Load().Reset()
	return script.InTurn(func() error { return w.open(ctx, &w.pool, server.URL(w.database)) }, w.newOperator)
}
