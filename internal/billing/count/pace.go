package count

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/billing/count/cadence"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file reads what the planner has to know about an old snapshot.

// prober reads probes, and what has arrived between the two latest.
type prober struct{ previous, latest probe }

// probe is the state of the database at a tick.
type probe struct {
	snapshot cursor.Snapshot
	at       time.Time // after the snapshot was taken
	sources  []string
}

// probeSQL finds who keeps row versions from the transaction $1 on. Every role may read these columns. A snapshot
// counts in its own database, a running transaction in all: it is in every snapshot. So that one is named first.
const probeSQL = `
WITH holders (id, own, who) AS (
    SELECT h.id, h.own,
           format('process %s (user %s, application %s)', a.pid, coalesce(a.usename, 'unknown'), coalesce(nullif(a.application_name, ''), 'unknown'))
      FROM pg_stat_activity a, LATERAL (VALUES (a.backend_xid, true), (a.backend_xmin, false)) h (id, own)
     WHERE (h.own OR a.datname = current_database()) AND a.usesysid IS NOT NULL AND a.pid <> pg_backend_pid()
       AND a.pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
     UNION ALL
    SELECT transaction, true, format('prepared transaction %L', gid) FROM pg_prepared_xacts
     UNION ALL
    SELECT backend_xmin, false, format('a reader on the standby %s', application_name) FROM pg_stat_replication
     UNION ALL
    SELECT s.xmin, false, format('a reader on the standby of the slot %s', slot_name) FROM pg_replication_slots s
)
SELECT pg_current_snapshot()::text, clock_timestamp(), sum(cut)::bigint, max(cut_at), array_agg(source),
       coalesce((SELECT who FROM holders WHERE $1 <> '0' AND age(id) >= age($1::text::xid8::xid) ORDER BY age(id) DESC, own DESC LIMIT 1), '')
  FROM weir.cursors`

// urgentSQL reports whether somebody waits for a flush or has changed a period, or whether a window or a series of
// levels has become due between $1 and $2 whose period ends within three minutes, or has ended.
const urgentSQL = `
SELECT EXISTS (SELECT FROM weir.flushes WHERE done_at IS NULL AND asked_at > $1::timestamptz - interval '1 minute')
    OR EXISTS (SELECT FROM weir.windows w, weir.period(w.tenant_key, w.meter, w.last_at) p
                WHERE w.next_at > $1 AND w.next_at <= $2 AND p.until < now() + interval '3 minutes')
    OR EXISTS (SELECT FROM weir.accruals a, weir.period(a.tenant_key, a.meter, coalesce(a.reached, now()) - interval '1 second') p
                WHERE a.next_at > $1 AND a.next_at <= $2 AND p.until < now() + interval '3 minutes')`

// arrivedSQL counts the rows %s, and says by when the first of them has to be sent.
const arrivedSQL = `
SELECT coalesce(sum(g.rows), 0)::bigint, min(p.send_by)
  FROM (SELECT tenant_key, meter, count(*) AS rows, min(at) AS at FROM (%s) r GROUP BY 1, 2) g,
       weir.period(g.tenant_key, g.meter, g.at) p`

const paceSettingsSQL = `
SET LOCAL statement_timeout = '2s';
SET LOCAL enable_seqscan = off;
SET LOCAL jit = off;
SET LOCAL max_parallel_workers_per_gather = 0`

// probe looks for a snapshot that is older than the transaction mark.
func (p *prober) probe(ctx context.Context, db store.DB, mark uint64) (found cadence.Probing, err error) {
	var now probe
	err = store.Querying(ctx, db, func(db store.Queryer) error {
		return db.QueryRow(ctx, probeSQL, fmt.Sprint(mark)).
			Scan(&now.snapshot, &now.at, &found.Cuts, &found.CutAt, &now.sources, &found.Holder)
	})
	if err != nil {
		return found, fmt.Errorf("look for an old snapshot: %w", err)
	}
	p.previous = p.latest
	p.latest = now
	found.At = now.at
	found.NextID = now.snapshot.Xmax
	return found, nil
}

// arrivals returns what has happened between the two latest probes.
func (p *prober) arrivals(ctx context.Context, tx pgx.Tx) (all cadence.Arrivals, err error) {
	if _, err := tx.Exec(ctx, paceSettingsSQL); err != nil {
		return all, err
	}
	var urgent bool
	if err := tx.QueryRow(ctx, urgentSQL, p.previous.at, p.latest.at).Scan(&urgent); err != nil {
		return all, fmt.Errorf("look for periods that end: %w", err)
	}
	if urgent {
		return cadence.Arrivals{SendBy: p.latest.at}, nil
	}
	for _, source := range p.latest.sources {
		rows := pass.NewRows(source, p.previous.snapshot.Ending(p.latest.snapshot.Running), p.latest.snapshot, nil)
		var arrived cadence.Arrivals
		err := tx.QueryRow(ctx, fmt.Sprintf(arrivedSQL, rows), pgx.QueryExecModeSimpleProtocol).
			Scan(&arrived.Rows, (*zeronull.Timestamptz)(&arrived.SendBy))
		if err != nil {
			return all, fmt.Errorf("look at the new rows of %s: %w", store.Relation(source), err)
		}
		all.Add(arrived)
	}
	return all, nil
}
