package shards

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// killRelay kills a relay, and starts it again.
func (w *world) killRelay(ctx context.Context, k kill) error {
	r := &w.relays[k.relay]
	r.Lock()
	defer r.Unlock()
	w.note("kill -9 %s", relayName(k.relay))
	if err := errors.Join(r.Ended(), r.Kill(), wait.For(ctx, k.lasts)); err != nil {
		return err
	}
	w.note("start %s", relayName(k.relay))
	return w.startRelay(k.relay)
}

// takeDown keeps weir from a database. Before that ends, the databases of other servers must have sent what they had.
func (w *world) takeDown(ctx context.Context, o outage) error {
	down, door, server := w.databases[o.database], w.doors[o.database], w.server(o.database)
	w.note("%s %s", down.label, o.how)
	defer w.note("%s is back", down.label)
	switch o.how {
	case closes:
		door.Cut()
		defer door.Mend()
	case hangs:
		defer door.Put(proxy.Harm{Hold: true}, proxy.ToServer, proxy.ToClient)()
	case crashes:
		if err := server.Crash(); err != nil {
			return err
		}
	}
	if err := wait.For(ctx, o.lasts); err != nil {
		return err
	}
	now := w.arena.Clock.Now()
	for i, d := range w.databases {
		if i == o.database || o.how == crashes && d.server == down.server {
			continue
		}
		if err := insist(ctx, glance, func() error { return w.lacks(ctx, i, behindSQL, now) }); err != nil {
			return fmt.Errorf("%s while %s %s: %w", stuck, down.label, o.how, err)
		}
	}
	if o.how == crashes {
		return server.Restart(ctx)
	}
	return nil
}

// failOver crashes a server, and promotes its standby.
func (w *world) failOver(ctx context.Context) error {
	f := w.failover
	if f.loses != nothing {
		w.note("the standby stops following")
		if err := errors.Join(w.standby.Set(ctx, "primary_conninfo", ""), wait.For(ctx, f.lag)); err != nil {
			return err
		}
	}
	if err := w.busySteps(ctx, 0, stepsLost); err != nil {
		return err
	}
	w.note("server %d crashes, and its standby lacks %s", f.server, f.loses)
	if err := errors.Join(w.servers[f.server].Load().Crash(), w.standby.Promote(ctx)); err != nil {
		return err
	}
	w.servers[f.server].Store(w.standby)
	for i, d := range w.databases {
		if d.server == f.server {
			w.doors[i].Lead(address(w.standby))
		}
	}
	w.promoted = time.Now()
	w.note("the new primary is up")
	return w.recoverWrites(ctx)
}

// catchUp waits until the standby has all that is committed, so that it loses only what comes afterwards.
func (w *world) catchUp(ctx context.Context) error {
	database := w.failover.server // the first one there
	position, err := w.texts(ctx, database, `SELECT pg_current_wal_lsn()::text`)
	if err != nil {
		return err
	}
	const lagSQL = `SELECT 'the standby is behind' WHERE NOT EXISTS (SELECT FROM pg_stat_replication WHERE application_name = 'walreceiver' AND flush_lsn >= $1::text::pg_lsn)`
	return insist(ctx, glance, func() error { return w.lacks(ctx, database, lagSQL, position[0]) })
}
