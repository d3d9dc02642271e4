package follow

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const day = 24 * time.Hour

// lastPass is what decides when a meter of a table is compared again.
type lastPass struct {
	Source      string
	Meter       string
	BeganAt     *time.Time // nil if there was none
	Age         time.Duration
	Took        time.Duration
	Pages       int64
	NewSettings bool
	Unfinished  bool // it has failed, or is still under way
	// Watched means that a change can come without a write to the table, and should be seen soon: rows lack a price
	// or a quantity, or running rows have a lookup.
	Watched     bool
	InvoiceNear bool // a billing period ends within half an hour, or has just ended
	NewUsage    bool // set only if InvoiceNear
	OldRows     bool // have been set aside since, and may only have been moved
	// Surplus means that new usage may be too much: a row's usage has come again, a column that the settings name was
	// altered, or the last pass has found it in another unit.
	Surplus bool
	Doubled bool // a row's usage has come again, even if that was a false lead before
}

// lastPassesSQL takes repeated usage for no surplus if it was a false lead within the last day: the application's rows
// then double by themselves.
const lastPassesSQL = `
SELECT source, meter, began_at, coalesce(now() - began_at, '0'), coalesce(took, '0'), coalesce(pages, 0),
       settings IS DISTINCT FROM weir.settings_digest(m),
       compared_at IS DISTINCT FROM began_at,
       (coalesce(result ->> 'unpriced', result ->> 'stopped') IS NOT NULL
        OR mapping ->> 'kind' = 'span' AND result -> 'looked_up' = 'true') IS TRUE,
       invoice_near,
       invoice_near AND new_usage,
       EXISTS (SELECT FROM weir.waiting_usage w
                WHERE (w.source, w.meter, reason) = (m.source, m.meter, 'old') AND was IS NULL AND noted_at > began_at),
       new_usage AND (
       EXISTS (SELECT FROM weir.audits a, CAST(a.result ->> 'before' AS timestamptz) before
                WHERE kind = concat_ws('/', 'surplus', m.source, m.meter) AND a.at > began_at
                  AND ((before > a.at - interval '1 day') IS NOT TRUE
                       OR EXISTS (SELECT FROM weir.repeated_usage r
                                   WHERE (r.source, r.meter) = (m.source, m.meter) AND taken_at > before - interval '5 min')))
       OR EXISTS (SELECT FROM pg_attribute a
                   WHERE attrelid = m.relation AND m.columns ? attname
                     AND age(a.xmin) BETWEEN 0 AND age(pg_snapshot_xmax(snapshot)::xid))),
       new_usage AND EXISTS (SELECT FROM weir.audits a WHERE kind = concat_ws('/', 'surplus', m.source, m.meter) AND a.at > began_at)
  FROM weir.followed_meters m
  LEFT JOIN weir.comparisons USING (source, meter),
       coalesce((SELECT max(xact) FROM weir.usage) >= pg_snapshot_xmin(snapshot), false) new_usage,
       coalesce(least(next_edge, (SELECT min(at) FROM weir.edges WHERE learnt IS NOT NULL AND at > now() - interval '15 min'))
                < now() + interval '30 min', false) invoice_near
 WHERE weir.comparison_obstacle(m) IS NULL
 ORDER BY began_at NULLS FIRST, source, meter`

func readLastPasses(ctx context.Context, db fetch.DB) ([]lastPass, error) {
	return fetch.Structs[lastPass](ctx, db, "read weir.comparisons", lastPassesSQL)
}

// due reports whether it is time for the next pass. Passes beyond the daily one must fit into the budget: with
// 10 minutes a day, a pass of one minute is followed by 2.4 hours of rest. One for a surplus needn't,
// since an invoice may be made at any moment.
func (p lastPass) due(budget time.Duration) bool {
	if p.NewSettings || p.Age >= day || p.Age < -time.Hour { // the clock may have been set back
		return true
	}
	if p.Surplus && !p.Unfinished && p.Age >= 2*p.Took {
		return true
	}
	earned := budget.Seconds() * p.Age.Seconds() / day.Seconds()
	if earned < p.Took.Seconds() {
		return false
	}
	if p.OldRows { // before anybody is called
		return true
	}
	if p.Age < 5*time.Minute {
		return false
	}
	if p.Unfinished || p.Doubled {
		return true
	}
	if p.InvoiceNear && (p.NewUsage || p.Age >= 6*time.Hour) {
		return true
	}
	return p.Watched && p.Age >= time.Hour
}

// small reports whether a pass costs about as little as starting a relay does.
func (p lastPass) small() bool { return p.Pages <= 2000 }
