package torture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/trial/proxy"
)

// crash is a strike of make torture: it crashes Postgres, and starts it again after a while.
func (w *world) crash(ctx context.Context, end func() error, after time.Duration) error {
	w.mend.Lock() // other strikes may want to restart it or change its settings
	defer w.mend.Unlock()
	if err := end(); err != nil {
		return err
	}
	if err := wait.For(ctx, after/2); err != nil {
		return err
	}
	return w.arena.cluster.Restart(ctx)
}

// terminate terminates weir's backends of a kind.
func (w *world) terminate(ctx context.Context, kind string) error {
	_, err := w.db().Exec(ctx, `
SELECT pg_terminate_backend(pid)
  FROM pg_stat_activity
 WHERE datname = current_database() AND application_name LIKE 'weir%' AND backend_type = $1`, kind)
	return unlessDown(err)
}

// unlessDown marks the error of a server that another strike has stopped, or a database that it has closed, as errMissed.
func unlessDown(err error) error {
	var pg *pgconn.PgError
	_, refused := errors.AsType[*pgconn.ConnectError](err)
	if refused || err != nil && (!errors.As(err, &pg) || pg.Code[:2] == "57" || pg.Code[:2] == "08") {
		return missed(err)
	}
	return err
}

// cut closes a link's connections, and refuses new ones for a while.
func cut(ctx context.Context, l *proxy.Proxy, d time.Duration) error {
	l.Cut()
	defer l.Mend()
	return wait.For(ctx, d)
}

// during harms a link for a while.
func during(ctx context.Context, l *proxy.Proxy, d time.Duration, h proxy.Harm, directions ...proxy.Direction) error {
	defer l.Put(h, directions...)()
	return wait.For(ctx, d)
}

// forgotten harms a link for a while, and then closes its connections, like a network that has forgotten them: lost
// data is never sent again.
func forgotten(ctx context.Context, l *proxy.Proxy, d time.Duration, h proxy.Harm, directions ...proxy.Direction) error {
	err := during(ctx, l, d, h, directions...)
	l.Reset()
	return err
}

// evict terminates the reader of weir's slot, unless it is still creating the slot, and waits until it has let go.
func (w *world) evict(ctx context.Context) error {
	return wait.Until(ctx, time.Millisecond, func() (bool, error) {
		tag, err := w.db().Exec(ctx, `SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = $1 AND active AND confirmed_flush_lsn IS NOT NULL`, w.slot())
		return tag.RowsAffected() == 0, err
	})
}

// dropSlot drops weir's slot while a relay reads it.
func (w *world) dropSlot(ctx context.Context) error {
	return until(ctx, func(ctx context.Context) bool {
		if w.evict(ctx) != nil {
			return false
		}
		_, err := w.db().Exec(ctx, `SELECT pg_drop_replication_slot($1)`, w.slot())
		return err == nil
	})
}

// stealSlot reads weir's slot for a while, like a program with the wrong slot name in its settings.
func (w *world) stealSlot(ctx context.Context, d time.Duration) error {
	config, err := pgconn.ParseConfig(w.arena.cluster.URL(w.database))
	if err != nil {
		return err
	}
	config.RuntimeParams["replication"] = "database"
	config.RuntimeParams["application_name"] = "thief"
	var conn *pgconn.PgConn
	err = until(ctx, func(ctx context.Context) bool {
		if conn, err = pgconn.ConnectConfig(ctx, config); err != nil {
			return false
		}
		if err = w.evict(ctx); err != nil { // at the last moment: relays reconnect quickly
			conn.Close(ctx)
			return false
		}
		err = pglogrepl.StartReplication(ctx, conn, w.slot(), 0, pglogrepl.StartReplicationOptions{
			PluginArgs: []string{"proto_version '1'", "publication_names 'weir'"},
		})
		if err != nil {
			conn.Close(ctx)
		}
		return err == nil
	})
	if err != nil {
		return missed(err)
	}
	defer conn.Close(context.WithoutCancel(ctx))
	w.journal.note("somebody else reads the slot")
	return wait.For(ctx, d)
}

// loseSlot makes the server remove log that weir's slot needs, while its reader is frozen. It advances the harness's
// own slot first.
func (w *world) loseSlot(ctx context.Context) error {
	w.mend.Lock()
	defer w.mend.Unlock()
	for _, r := range w.relays {
		defer r.stream.Put(proxy.Harm{Hold: true}, proxy.ToServer)()
	}
	conn, err := w.db().Acquire(ctx)
	if err != nil {
		return missed(err)
	}
	defer conn.Release()
	for i := range 6 {
		// A log switch needs something in the log before it. A checkpoint records the running transactions; without
		// that record no slot advances, and it takes two to advance one.
		for _, sql := range []string{`SELECT pg_logical_emit_message(false, 'torture', 'x')`, `SELECT pg_switch_wal()`, `CHECKPOINT`} {
			if i > 2 && sql == `SELECT pg_switch_wal()` {
				continue
			}
			if _, err := conn.Exec(ctx, sql); err != nil {
				return missed(err)
			}
		}
		if err := w.history.read(ctx); err != nil {
			return missed(err)
		}
	}
	var safe bool
	err = conn.QueryRow(ctx, `
SELECT pg_walfile_name(restart_lsn) = pg_walfile_name(pg_current_wal_lsn()) FROM pg_replication_slots WHERE slot_name = $1`, w.history.slot).Scan(&safe)
	if err != nil || !safe {
		return fmt.Errorf("%w: a transaction keeps the harness's own slot back", errMissed)
	}
	if err := w.arena.cluster.Set(ctx, "max_slot_wal_keep_size", "1MB"); err != nil {
		return missed(err)
	}
	_, err = conn.Exec(ctx, `CHECKPOINT`)
	var status string
	scanned := conn.QueryRow(ctx, `SELECT coalesce(max(wal_status), 'gone') FROM pg_replication_slots WHERE slot_name = $1`, w.slot()).Scan(&status)
	w.journal.note("the slot is %s", status)
	reset := w.arena.cluster.Set(context.WithoutCancel(ctx), "max_slot_wal_keep_size", "-1")
	if err := errors.Join(err, scanned); err != nil {
		return errors.Join(missed(err), reset)
	}
	return reset
}

// lateVisibility makes commits wait for a standby that doesn't exist: they are in the log, but visible to nobody.
func (w *world) lateVisibility(ctx context.Context, d time.Duration) error {
	w.mend.Lock()
	defer w.mend.Unlock()
	if err := w.arena.cluster.Set(ctx, "synchronous_standby_names", "nobody"); err != nil {
		return missed(err)
	}
	err := wait.For(ctx, d)
	return errors.Join(err, w.arena.cluster.Set(context.WithoutCancel(ctx), "synchronous_standby_names", ""))
}

// longTransaction keeps a transaction open that has written: slots that are created meanwhile wait for it.
func (w *world) longTransaction(ctx context.Context, d time.Duration) error {
	tx, err := w.db().Begin(ctx)
	if err != nil {
		return missed(err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // nothing has to be kept
	if _, err := tx.Exec(ctx, `SELECT pg_current_xact_id()`); err != nil {
		return missed(fmt.Errorf("take an id: %w", err))
	}
	return wait.For(ctx, d)
}

// bulkWrite fills a table of the application with one statement, which leaves the stream far behind.
func (w *world) bulkWrite(ctx context.Context, rows int) error {
	w.mend.Lock()
	defer w.mend.Unlock()
	_, err := w.db().Exec(ctx, fmt.Sprintf(`
CREATE TABLE public.batch_job AS SELECT g AS id, 'row ' || g AS note FROM generate_series(1, %d) g;
DROP TABLE public.batch_job`, rows))
	if err != nil {
		return missed(err)
	}
	return nil
}

// quietDatabase reports whether no strike affects the server.
func (w *world) quietDatabase() bool {
	if !w.mend.TryLock() {
		return false
	}
	w.mend.Unlock()
	return true
}
