package pass

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// work says what the next cut has to do.
type work struct {
	first  uint64 // the first transaction with rows that began after the cursor's snapshot; 0: none
	late   bool   // transactions that ran then have left rows
	strays bool   // some belong to meters that are configured now
	due    bool   // windows are, or series of levels; also windows that may make an early item
	next   time.Time
	closed bool // a partition has got its last row; only the cursor says so
	flush  bool // somebody waits for a tenant's usage
	others bool // are writing
	limits bool // there are thresholds
	gauges bool // some are due
	levels bool // there are time-weighted meters

	earlyMeters bool     // there are meters that make early items
	large       []uint64 // the transactions with many rows: see large.go
}

var lookSQL = `
SELECT coalesce((SELECT xact::text::bigint FROM %[6]s u WHERE xact >= '%[1]d' AND xact < '%[2]d' ORDER BY u.xact LIMIT 1), 0), -- xact alone is the bigint, which has no index
       EXISTS (SELECT FROM %[6]s u WHERE %[3]s),
       EXISTS (SELECT FROM weir.meters m
                CROSS JOIN LATERAL (SELECT FROM weir.strays t
                                     WHERE t.source = '%[7]s' AND t.meter = m.meter AND t.from_at >= m.valid_from LIMIT 1) t),
       coalesce(n.next_at <= now(), false) OR ` + emit.AnyEarlySQL + `,
       least(n.next_at, g.at),
       EXISTS (SELECT FROM weir.usage_partitions WHERE newest IS NULL AND hi > '%[4]d' AND hi <= '%[5]d'),
       EXISTS (SELECT FROM weir.flushes WHERE done_at IS NULL),
       EXISTS (SELECT FROM pg_locks WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock'), -- its own id, of each that writes
       EXISTS (SELECT FROM weir.thresholds) OR g.at IS NOT NULL, coalesce(g.at <= now(), false),
       EXISTS (SELECT FROM weir.meters WHERE aggregate = 'time_weighted') OR EXISTS (SELECT FROM weir.accruals WHERE next_at <= now()),
       EXISTS (SELECT FROM weir.meters WHERE early_every IS NOT NULL)
  FROM (` + emit.NextSQL + `) n, (` + NextGaugeSQL + `) g (at)`

// look finds out what there is to do. It writes nothing: the log of a database in which nothing happens stays as it is.
func look(ctx context.Context, tx *store.Pipeline, a store.Aside, source, modes string, largeRows int, from, to cursor.Snapshot) (w work, err error) {
	err = readMarks(ctx, tx, source, func(rows string) error {
		sql := fmt.Sprintf(a.In(lookSQL), from.Xmax, to.Xmax, among(from.Running), from.Xmin, to.Xmin, rows, source)
		return tx.QueryRow(ctx, withLarge(sql, largeRows, from, to), pgx.QueryExecModeSimpleProtocol, modes).
			Scan(&w.first, &w.late, &w.strays, &w.due, (*zeronull.Timestamptz)(&w.next), &w.closed, &w.flush, &w.others,
				&w.limits, &w.gauges, &w.levels, &w.earlyMeters, &w.large)
	})
	if source != store.Own { // the cut of weir.usage does it
		w.due, w.closed, w.gauges = false, false, false
	}
	return w, fetch.Wrap("look for usage", err)
}

func (w work) any() bool {
	return w.first != 0 || w.late || w.strays || w.due || w.closed || w.flush || w.gauges
}
