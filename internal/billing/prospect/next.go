package prospect

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// soonestSQL returns the usage of the lane $1 at the time $2, for the customers and tenants whose periods seem to end first.
// If a customer's subscription or price has begun since, its usage is from then: a beginning closes no invoice. That is
// why learnt edges, which include beginnings, are left to the periods that they come from.
const soonestSQL = `
SELECT $1::text, customer, meter, tenant,
       greatest($2::timestamptz, (SELECT min(begins) FROM weir.periods p
                                   WHERE (p.customer, p.exporter) = (soonest.customer, $1) AND item <> ''
                                     AND ends > $2 AND ends >= coalesce(renews, ends)))
  FROM ((SELECT customer, '' AS meter, '' AS tenant FROM weir.periods
          WHERE exporter = $1 AND item <> '' AND ends > $2 AND ends >= coalesce(renews, ends) ORDER BY ends LIMIT 100)
         UNION
        (SELECT customer, meter, '' FROM weir.invoice_lines
          WHERE exporter = $1 AND invoice <> '' AND period_end > $2::timestamptz - interval '1 month'
          GROUP BY 1, 2
          ORDER BY max(period_end) + CASE WHEN max(period_end) > $2 THEN interval '0' ELSE '1 month' END
          LIMIT 100)
         UNION
        (SELECT '', '', tenant_key FROM weir.edges WHERE at > $2 AND learnt IS NULL ORDER BY at LIMIT 100)) soonest`

// Next returns the invoice that closes first among all of a lane. If weir knows of no period, it follows the calendar.
func Next(ctx context.Context, db fetch.DB, lane string, grace time.Duration, now time.Time) (Prospect, error) {
	since := now.Add(-grace) // the invoice of a period that has just ended is still open
	usage, err := fetch.Structs[Used](ctx, db, "find the next invoice", soonestSQL, lane, since)
	if err != nil {
		return Prospect{}, err
	}
	all, err := Read(ctx, db, nil, grace, append(usage, Used{Lane: lane, At: since})...)
	if err != nil {
		return Prospect{}, err
	}
	calendar := all[len(usage)]
	awaited := slices.DeleteFunc(all[:len(usage)], func(p Prospect) bool {
		return p.Unsubscribed || !p.Changed.IsZero() || !p.Closes.After(now)
	})
	if len(awaited) == 0 {
		return calendar, nil
	}
	return slices.MinFunc(awaited, func(a, b Prospect) int { return a.Closes.Compare(b.Closes) }), nil
}
