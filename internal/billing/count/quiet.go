package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/billing/count/cadence"
	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/machine"
)

// This file asks, in one prepared statement, whether a cut would find anything. That costs a tenth of a cut that finds
// nothing.

// glanceSQL takes how long ago the latest cut began.
var glanceSQL = sightSQL + sightFromSQL

// sightSQL is the fields of a cadence.Sight. Each condition but the last ones is a kind of work that a pass looks for.
const sightSQL = `
SELECT NOT own.new_rows
   AND NOT EXISTS (SELECT FROM weir.meters m,
                          LATERAL (SELECT FROM weir.strays t
                                    WHERE t.source = 'usage' AND t.meter = m.meter AND t.from_at >= m.valid_from LIMIT 1) t)
   AND coalesce(due.at > now(), true)
   AND NOT early.turn_has_come
   AND NOT EXISTS (SELECT FROM weir.usage_partitions
                    WHERE newest IS NULL AND hi > pg_snapshot_xmin(c.snapshot) AND hi <= pg_snapshot_xmin(present))
   AND NOT EXISTS (SELECT FROM weir.flushes WHERE done_at IS NULL)
   AND NOT EXISTS (SELECT FROM weir.edges, weir.customers LIMIT 0) -- fails like a cut, without the right to read them
   -- Only a cut can judge an attached table, a failure, a copy, a failover or a restart.
   AND NOT EXISTS (SELECT FROM weir.cursors WHERE source <> 'usage')
   AND c.failure IS NULL
   AND NOT c.copied
   AND NOT ` + cursor.Ahead + `
   AND c.history = ` + machine.HistorySQL + `
   AND pg_postmaster_start_time() NOT BETWEEN now() - $1::interval AND now(),
       least(due.at, now() + interval '1 day') - now(),
       -- The age of xmax is the number of ids that were given out after the newest transaction that has ended.
       pg_snapshot_xmin(present) < pg_snapshot_xmax(present) OR age(pg_snapshot_xmax(present)::xid) > 0,
       hashtextextended(present::text, 0)`

var sightFromSQL = `
  FROM weir.cursors c,
       pg_current_snapshot() present,
       LATERAL (SELECT (SELECT u.xact FROM weir.usage u
                         WHERE u.xact >= pg_snapshot_xmax(c.snapshot) AND u.xact < pg_snapshot_xmax(present)
                         ORDER BY u.xact LIMIT 1) IS NOT NULL
                       OR EXISTS (SELECT FROM pg_snapshot_xip(c.snapshot) running,
                                         LATERAL (SELECT FROM weir.usage u WHERE u.xact = running LIMIT 1) u
                                   WHERE pg_visible_in_snapshot(running, present))
                OFFSET 0) own (new_rows),
       LATERAL (SELECT NOT own.new_rows AND (` + emit.AllEarlySQL + ` LIMIT 1) IS NOT NULL OFFSET 0) early (turn_has_come),
       (SELECT least((SELECT min(next_at) FROM weir.windows WHERE next_at IS NOT NULL),
                     (SELECT min(next_at) FROM weir.accruals WHERE next_at IS NOT NULL),
                     (` + emit.NextEarlySQL + `),
                     (` + pass.NextGaugeSQL + `)) OFFSET 0) due (at)
 WHERE c.source = 'usage'`

// glance looks for work that has come since a cut began that left none. After an error, the database isn't quiet, so a
// cut follows and reports it.
func glance(ctx context.Context, db store.Queryer, cutBegan time.Time) cadence.Sight {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var s cadence.Sight
	if err := db.QueryRow(ctx, glanceSQL, time.Since(cutBegan)).Scan(&s.Quiet, &s.DueIn, &s.Running, &s.Commits); err != nil {
		return cadence.Sight{}
	}
	return s
}

// lookSQL is glanceSQL with the other fields of a cadence.Look. The triggers of an attached table tally its new rows. The
// slot of another database's relay is known only by its default name.
var lookSQL = sightSQL + `,
       own.new_rows OR EXISTS (
           SELECT FROM weir.cursors attached,
                  LATERAL (SELECT FROM weir.tallies t
                            WHERE t.view = 'source_' || attached.source AND t.mark >= pg_snapshot_xmin(attached.snapshot)
                              AND NOT pg_visible_in_snapshot(t.mark, attached.snapshot) LIMIT 1) t
            WHERE attached.source <> 'usage'),
       early.turn_has_come,
       coalesce((` + emit.NextEarlySQL + `) - now(), '0'),
       current_setting('synchronous_standby_names') <> '',
       (SELECT ARRAY[count(*) FILTER (WHERE database = current_database()), count(*)]
          FROM pg_replication_slots
         WHERE active AND (starts_with(slot_name, 'weir') OR slot_name::text IN (SELECT slot FROM weir.checkpoints))),
       ` + restAndSourcesSQL + `,
       clock_timestamp() - transaction_timestamp()` +
	sightFromSQL

// longestLook keeps a look that waits for a lock from holding up the ticks. It locks all partitions, and a pass doesn't.
const longestLook = 500 * time.Millisecond

// lookForUsage is a glance between two ticks.
func lookForUsage(ctx context.Context, db store.DB, cutBegan time.Time) (cadence.Look, error) {
	ctx, cancel := context.WithTimeout(ctx, longestLook)
	defer cancel()
	var l cadence.Look
	var streams [2]int
	err := store.Querying(ctx, db, func(db store.Queryer) error {
		return db.QueryRow(ctx, lookSQL, time.Since(cutBegan)).
			Scan(&l.Quiet, &l.DueIn, &l.Running, &l.Commits, &l.NewRows, &l.TurnHasCome, &l.TurnIn, &l.Synchronous, &streams,
				&l.RestLeft, &l.Sources, &l.ServerTook)
	})
	if err != nil {
		return cadence.Look{}, err
	}
	l.DatabaseStreams = streams[0]
	l.ServerStreams = streams[1]
	return l, nil
}
