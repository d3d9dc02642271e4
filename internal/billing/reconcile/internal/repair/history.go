package repair

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// hourHistory is what the databases have recorded about an hour that differs.
type hourHistory struct {
	proof.History
	tried bool // it was stable at an earlier comparison, and that couldn't correct it
	loss  loss // the latest of any database, or zero
}

const hourHistorySQL = `
WITH unchanged AS (
    SELECT * FROM weir.drifts WHERE ` + lane.KeySQL + ` AND resolved_at IS NULL AND expected = $6::numeric AND found = $7::numeric
)
SELECT EXISTS (SELECT FROM unchanged WHERE least(next_check_at, found_at + $8 * interval '1 second') <= clock_timestamp()),
       EXISTS (SELECT FROM unchanged WHERE why = $9),
       max(at) FILTER (WHERE item IS NOT NULL),
       -coalesce(sum(value) FILTER (WHERE item IS NOT NULL), 0),
       bool_or(item IS NULL AND undone_at IS NULL OR item IS NOT NULL AND undone_at IS NOT NULL) IS TRUE
  FROM weir.acknowledgements, ` + ledger.CorrectedItemSQL + ` item
 WHERE ` + lane.KeySQL

func (r *Repairer) historyOf(ctx context.Context, f *compare.Comparison) (h hourHistory, err error) {
	args := r.Args(f.Key, f.Expected, f.Found, r.Config.Interval.Seconds(), r.lossAdvice(f, noWindowCan))
	var lastRepair time.Time
	err = f.Bucket.Shards.Each(func(d *lane.Shard) error {
		var own hourHistory
		var repaired zeronull.Timestamptz
		rows := fetch.Rows(ctx, d.DB, "read drift", hourHistorySQL, args...)
		if err := rows.One(&own.Stable, &own.tried, &repaired, &own.Billed, &own.Acknowledged); err != nil {
			return err
		}
		h.Stable = h.Stable || own.Stable
		h.tried = h.tried || own.tried
		h.Billed = h.Billed.Add(own.Billed)
		h.Acknowledged = h.Acknowledged || own.Acknowledged
		lastRepair = ledger.Later(lastRepair, time.Time(repaired))
		losses, err := readLosses(ctx, d)
		for _, l := range losses {
			if l.Ended.After(h.loss.Ended) {
				h.loss = l
				h.LossIsRecent = l.Ended.After(d.Limit)
			}
		}
		return err
	})
	h.Repaired = !lastRepair.IsZero()
	h.RepairedSinceLoss = lastRepair.After(h.loss.Ended)
	return h, err
}
