package reconcile

import (
	"context"
	"time"

	"github.com/weir-relay/weir/machine"
)

// A lane has one allowance of requests for any 30 days, for all relays together. weir.reconcilers has what was spent on
// each day. Old items may use it in a burst. Rounds pace themselves so that what is left would last another 30 days.

// allowanceHours is the time that an allowance covers.
const allowanceHours = 30 * 24

// recentSQL has the days of r, a row of weir.reconcilers, that count towards the allowance.
const recentSQL = `jsonb_each_text(r.spent) AS s (day, requests) WHERE s.day::date >= (now() AT TIME ZONE 'UTC')::date - 30`

// spentSQL is how many requests those days had.
const spentSQL = `(SELECT coalesce(sum(s.requests::bigint), 0)::bigint FROM ` + recentSQL + `)`

const spendSQL = `
UPDATE weir.reconcilers r
   SET reads = greatest(0, r.reads - $3::integer),
       spent = (SELECT jsonb_object_agg(day, requests)
                  FROM (SELECT day, sum(requests) AS requests
                          FROM (SELECT s.day, s.requests::bigint FROM ` + recentSQL + `
                                 UNION ALL
                                SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD'), $2::bigint) days
                         GROUP BY day) summed)
 WHERE r.exporter = $1`

// spend deducts the requests of a round from the allowance, and from the rounds' pace.
func (r *Reconciler) spend(ctx context.Context, requests int) error {
	return r.deduct(ctx, requests, requests)
}

func (r *Reconciler) deduct(ctx context.Context, requests, paced int) error {
	if requests == 0 {
		return nil
	}
	_, err := r.keeper().Exec(context.WithoutCancel(ctx), spendSQL, r.config.Exporter, requests, paced)
	return machine.Wrap("deduct requests", err)
}

// beginBurstSQL takes the lane's turn to ask about old items. A new row leaves the first round due.
const beginBurstSQL = `
INSERT INTO weir.reconcilers AS r (exporter, owner, passes, next_pass_at, reads, clearing_until)
VALUES ($1, $2, 0, clock_timestamp(), $4, clock_timestamp() + $3 * interval '1 second')
    ON CONFLICT (exporter) DO UPDATE
   SET clearing_until = excluded.clearing_until
 WHERE r.clearing_until IS NULL OR r.clearing_until <= clock_timestamp()
RETURNING ` + spentSQL

// beginBurst returns how many requests a burst may make. It leaves a tenth of the allowance, so that rounds go on. mine
// is false if another relay has the turn. The turn only saves requests: two bursts at once would both be right.
func (r *Reconciler) beginBurst(ctx context.Context, lasts time.Duration) (left int, mine bool, err error) {
	rows, err := r.keeper().Query(ctx, beginBurstSQL, r.config.Exporter, r.config.Owner, lasts.Seconds(),
		max(1, float64(r.config.RequestsPerHour)*r.config.Interval.Hours()))
	var spent int
	err = machine.Each("read the allowance", rows, err, []any{&spent}, func() error { mine = true; return nil })
	return max(0, r.config.Allowance-r.config.Allowance/10-spent), mine, err
}

func (r *Reconciler) endBurst(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_, err := r.keeper().Exec(ctx, `UPDATE weir.reconcilers SET clearing_until = NULL WHERE exporter = $1`, r.config.Exporter)
	return machine.Wrap("end the turn", err)
}
