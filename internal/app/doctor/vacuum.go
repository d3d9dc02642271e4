package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
)

// upkeep checks that vacuum can keep the tables small.
func (d *Doctor) upkeep(ctx context.Context) {
	var on, table bool
	var dead, live int64
	err := d.db.QueryRow(ctx, `
SELECT current_setting('autovacuum')::bool,
       NOT coalesce(array_to_string(c.reloptions, ',') ~ 'autovacuum_enabled=(false|off|0|no)', false),
       coalesce(s.n_dead_tup, 0), coalesce(s.n_live_tup, 0)
  FROM pg_class c
  LEFT JOIN pg_stat_user_tables s ON s.relid = c.oid
 WHERE c.oid = 'weir.deliveries'::regclass`).Scan(&on, &table, &dead, &live)
	switch {
	case d.failed("autovacuum", err):
	case !on:
		d.add("autovacuum", Warn, "set autovacuum = on", "is off on this server, so weir's tables grow with every delivery")
	case !table:
		d.add("autovacuum", Warn, "ALTER TABLE weir.deliveries RESET (autovacuum_enabled)", "is off for weir.deliveries, which grows with every delivery")
	case dead > 100_000 && dead > live/2:
		d.add("autovacuum", Warn, "end the transactions listed below, or run VACUUM weir.deliveries", "is behind: weir.deliveries has %d dead and %d live rows", dead, live)
	default:
		d.ok("autovacuum", "keeps up: weir.deliveries has %d dead and %d live rows", dead, live)
	}
	d.longTransactions(ctx, longTransaction)
	d.standbyReaders(ctx)
	d.leftoverIndexes(ctx)
}

// standbyReaders says if retention and new partitions wait for a reader on a standby.
func (d *Doctor) standbyReaders(ctx context.Context) {
	if since, err := count.WaitsForStandby(ctx, d.db); err == nil && !since.IsZero() { // a role needn't be able to read it
		d.add("standbys", Note, "", "since %s, a standby's feedback shows a long-running transaction there. Until it ends, "+
			"weir neither removes nor adds partitions of weir.usage, but waits for 12 hours at most", units.Time(since))
	}
}
