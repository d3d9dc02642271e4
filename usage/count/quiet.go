package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/count/internal/cadence"
	"github.com/weir-relay/weir/usage/count/internal/emit"
	"github.com/weir-relay/weir/usage/count/internal/pass"
)

// This file asks, in one prepared statement, whether a cut would find anything. That costs a tenth of a cut that finds
// nothing.

// glanceSQL takes how long ago the latest cut began. Each condition but the last ones is a field of work.
var glanceSQL = `
SELECT (SELECT u.xact FROM weir.usage u
         WHERE u.xact >= pg_snapshot_xmax(c.snapshot) AND u.xact < pg_snapshot_xmax(present)
         ORDER BY u.xact LIMIT 1) IS NULL
   AND NOT EXISTS (SELECT FROM pg_snapshot_xip(c.snapshot) running,
                          LATERAL (SELECT FROM weir.usage u WHERE u.xact = running LIMIT 1) u
                    WHERE pg_visible_in_snapshot(running, present))
   AND NOT EXISTS (SELECT FROM weir.meters m,
                          LATERAL (SELECT FROM weir.strays t
                                    WHERE t.source = 'usage' AND t.meter = m.meter AND t.from_at >= m.valid_from LIMIT 1) t)
   AND coalesce(due.at > now(), true)
   AND (` + emit.AllEarlySQL + ` LIMIT 1) IS NULL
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
       hashtextextended(present::text, 0)
  FROM weir.cursors c,
       pg_current_snapshot() present,
       (SELECT least((SELECT min(next_at) FROM weir.windows WHERE next_at IS NOT NULL),
                     (SELECT min(next_at) FROM weir.accruals WHERE next_at IS NOT NULL),
                     (` + emit.NextEarlySQL + `),
                     (` + pass.NextGaugeSQL + `)) OFFSET 0) due (at)
 WHERE c.source = 'usage'`

// glance looks for work that has come since a cut began that left none. After an error, the database isn't quiet, so a
// cut follows and reports it.
func glance(ctx context.Context, db Queryer, cutBegan time.Time) cadence.Sight {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var s cadence.Sight
	if err := db.QueryRow(ctx, glanceSQL, time.Since(cutBegan)).Scan(&s.Quiet, &s.DueIn, &s.Running, &s.Commits); err != nil {
		return cadence.Sight{}
	}
	return s
}
