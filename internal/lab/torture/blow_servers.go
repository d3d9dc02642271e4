package torture

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/script"
)

// This file has the blows that move to another server.

const standbyStreams = `SELECT count(*) = 1 FROM pg_stat_replication WHERE application_name = 'walreceiver' AND state = 'streaming'`

// failover promotes an asynchronous standby that lacks the last commits, while calls for them are in flight. The new
// primary's sequences assign their ids to other items.
func (w *world) failover(ctx context.Context, s Strike) error {
	const (
		alone   = `SELECT count(*) = 0 FROM pg_stat_replication WHERE application_name = 'walreceiver'`
		drained = `SELECT count(*) = 0 FROM weir.items WHERE state IN ('pending', 'leased')`
	)
	primary := w.arena.cluster
	standby, err := w.arena.keep(primary.Standby(ctx, nil))
	if err != nil {
		return err
	}
	if err := script.InTurn(func() error { return w.holds(ctx, primary, standbyStreams) }, func() error { return wait.For(ctx, s.For) }); err != nil {
		return err
	}
	w.weather()
	defer w.weather()
	w.quiet.Lock() // the regular customers' items would queue behind slow responses
	defer w.quiet.Unlock()
	bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_ = w.holds(bounded, primary, drained) // the items of a failing customer stay open
	since, slow := time.Now().Add(-500*time.Millisecond), sluggish(longLease/2-200*time.Millisecond)
	return script.InTurn(
		func() error { return w.overflow(ctx) },
		func() error { return standby.Set(ctx, "primary_conninfo", "") },
		func() error { return w.holds(ctx, primary, alone) },
		func() error { return w.overflow(ctx) },
		func() error { return w.burst(ctx, 40, false) }, // a sequence is 32 values ahead on the standby
		func() error { return w.lull(ctx, 200*time.Millisecond) },
		func() error { w.weather(slow...); return w.burst(ctx, 50, false) },
		func() error { return wait.For(ctx, s.For/2) },
		primary.Crash,
		func() error { return standby.Promote(ctx) },
		func() error { w.truth.journal.Lose(since); return w.moveTo(ctx, standby) },
		func() error { return w.sellMuch(ctx, s.N%150) },
		func() error {
			// A relay that mistakes an old response for a new item's wouldn't send that item again.
			w.weather(append([]fault.Rule{often(50, unavailable)}, slow...)...)
			return w.burst(ctx, 60+s.N%60, false)
		},
		func() error { return wait.For(ctx, 3*time.Second) },
	)
}

// cutover moves to a server with another system identifier, as for an upgrade of Postgres.
func (w *world) cutover(ctx context.Context) error {
	old := w.arena.cluster
	next, err := w.arena.start(ctx)
	if err != nil {
		return err
	}
	from, to := old.URL(w.database), next.URL(w.database)
	if err := stage.Execute(ctx, next.URL("postgres"), "CREATE DATABASE "+w.database+" OWNER "+ownerRole); err != nil {
		return err
	}
	how := variant(w.plan, "subscription, sequences left behind", "subscription, sequences set", "pg_dump")
	w.journal.note("cutover by %s", how)
	move := func() error { return dump(ctx, from, to) }
	if how != "pg_dump" {
		if err := w.subscribe(ctx, next); err != nil {
			return err
		}
		move = func() error { return w.unsubscribe(ctx, next, how == "subscription, sequences set") }
	}
	w.quiet.Lock()
	defer w.quiet.Unlock()
	return script.InTurn(func() error { return w.vacate(ctx) }, move, old.ShutDown, func() error { return w.moveTo(ctx, next) })
}

// subscribe makes the next server a subscriber, as the Postgres manual describes.
func (w *world) subscribe(ctx context.Context, next *postgres.Cluster) error {
	from, to := w.arena.cluster.URL(w.database), next.URL(w.database)
	publisher, err := url.Parse(from)
	if err != nil {
		return err
	}
	publisher.RawQuery = "" // not every libpq knows its parameters
	return script.InTurn(
		func() error { return dump(ctx, from, to, "--schema-only") },
		func() error { return stage.Execute(ctx, from, "CREATE PUBLICATION cutover FOR TABLES IN SCHEMA weir") },
		func() error {
			return stage.Execute(ctx, to, "CREATE SUBSCRIPTION cutover CONNECTION '"+publisher.String()+"' PUBLICATION cutover")
		},
		func() error { return w.holds(ctx, next, `SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel`) },
	)
}

// unsubscribe ends the subscription once the next server has everything. A subscription leaves out the sequences.
func (w *world) unsubscribe(ctx context.Context, next *postgres.Cluster, setSequences bool) error {
	var end, sequences string
	err := ask(ctx, w.arena.cluster.URL(w.database), `
SELECT pg_current_wal_lsn()::text, string_agg(format('SELECT setval(%L, %s)', format('%I.%I', schemaname, sequencename), last_value), ';')
  FROM pg_sequences
 WHERE last_value IS NOT NULL`, &end, &sequences)
	if err != nil {
		return err
	}
	if err := w.holds(ctx, w.arena.cluster, `SELECT confirmed_flush_lsn >= '`+end+`' FROM pg_replication_slots WHERE slot_name = 'cutover'`); err != nil {
		return err
	}
	statements := []string{"DROP SUBSCRIPTION cutover"}
	if setSequences {
		statements = append(statements, sequences)
	}
	return stage.Execute(ctx, next.URL(w.database), statements...)
}

// holds waits until a query on a server returns true.
func (w *world) holds(ctx context.Context, server *postgres.Cluster, sql string) error {
	ctx, cancel := context.WithTimeout(ctx, persistence)
	defer cancel()
	err := wait.Until(ctx, 50*time.Millisecond, func() (yes bool, err error) {
		err = ask(ctx, server.URL(w.database), sql, &yes)
		return yes, err
	})
	if err != nil {
		return fmt.Errorf("wait for %s: %w", sql, err)
	}
	return nil
}

// ask reads one row on a connection of its own.
func ask(ctx context.Context, url, sql string, values ...any) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return conn.QueryRow(ctx, sql).Scan(values...)
}
