package failover

import (
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// After a failover, relays take back what the provider has beyond the database. That alone doesn't show that usage is
// missing. Say a lost history has sent 80, of which the database has kept 30. It sends those under the same identifier,
// and the provider ignores them. If the application now records the lost 50 again, the provider has 130, and relays take
// back 50. If it doesn't, the provider has 80, and relays take back 50 too.
//
// Only the raw rows tell the two apart: a row that is back is dated before the failover, and was inserted after it.
// Nor is a refund the amount that was lost, since the ignored items may also have had new usage. It is only a lower bound.

const (
	// refundNotice is how long after a failover its refunds are reported. A late one is reported for a day.
	refundNotice = 7 * 24 * time.Hour
	// refundsNamed is how many hours get a warning of their own.
	refundsNamed = 5
	// mostRowsAfterLoss limits the raw rows that a check reads, since no index finds them by tenant or time.
	mostRowsAfterLoss = 500_000
)

// usageHour is an hour of a customer's usage, by the names that windows have.
type usageHour struct {
	Lane, Customer, Meter string
	Hour                  int64 // Unix time
}

// Refund is what relays have taken back of an hour.
type Refund struct {
	usageHour
	Billed, Event string // the provider's names of the customer and the meter
	Amount        decimal.Decimal
	Resumed       []time.Time // when the database was at work again, after each failover since the hour began
	Now           time.Time
	// Traceable reports that the hour's usage is a sum or a count of rows in weir.usage.
	Traceable bool
}

// refundsSQL returns the refunds of the last $1 seconds, the largest first. One correction may have a row for each of several
// windows, all with the hour's two sums. What relays have billed for the hour counts against a refund: it may have been late.
//
// A restored database counts usage before a person adopts it, which ends its gap. So an item within a gap also shows when
// it was at work again.
const refundsSQL = `
WITH corrections AS (
    SELECT exporter, customer, meter, hour, found - expected AS amount, max(at) AS at, min(item) AS item
      FROM weir.acknowledgements, ` + ledger.CorrectedItemSQL + ` item
     WHERE at > now() - $1 * interval '1 second'
       AND actor = 'weir' AND item IS NOT NULL AND undone_at IS NULL
     GROUP BY exporter, mode, customer, meter, hour, expected, found
), hours AS (
    SELECT exporter, customer, meter, hour, sum(amount) AS amount, max(at) AS at, min(item) AS item
      FROM corrections
     GROUP BY 1, 2, 3, 4
    HAVING sum(amount) > 0
), items AS MATERIALIZED ( -- read at once, since many may be in one pack
    SELECT jsonb_object_agg(id, jsonb_build_object(
               'tenant_key', tenant_key, 'inserted_at', inserted_at, 'customer', payload ->> 'customer',
               'meter', substring(subject_ref FROM '^usage/(.+?)/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/'))) AS by_id
      FROM (SELECT id, tenant_key, subject_ref, payload, inserted_at FROM weir.outbox WHERE id = ANY (ARRAY(SELECT item FROM hours))
             UNION ALL
            SELECT id, tenant_key, subject_ref, payload, inserted_at FROM weir.packed(ARRAY(SELECT item FROM hours))) o
)
SELECT h.exporter, coalesce(o.customer, ''), coalesce(o.meter, ''), extract(epoch FROM h.hour)::bigint,
       h.customer, h.meter, trim_scale(h.amount), loss.resumed, now(),
       EXISTS (SELECT FROM weir.windows w
                WHERE (w.source, w.tenant_key, w.meter) = ('usage', o.tenant_key, o.meter)
                  AND w.from_at >= h.hour AND w.from_at < h.hour + interval '1 hour'
                  AND w.aggregate IN ('sum', 'count'))
  FROM hours h
  LEFT JOIN jsonb_to_record((TABLE items) -> h.item::text) o (tenant_key text, inserted_at timestamptz, customer text, meter text) ON true
 CROSS JOIN LATERAL (
       SELECT array_agg(upper(g)) || array_agg(o.inserted_at) FILTER (WHERE g @> o.inserted_at) AS resumed, max(upper(g)) AS last
         FROM weir.home, unnest(gaps) g
        WHERE upper(g) BETWEEN h.hour AND h.at) loss
 WHERE coalesce(loss.last, h.at) > now() - $1 * interval '1 second' OR h.at > now() - interval '1 day'
 ORDER BY h.amount DESC, h.item`

// ReadRefunds returns those that are still reported, the largest first.
func ReadRefunds(ctx context.Context, db fetch.DB) ([]Refund, error) {
	return fetch.Structs[Refund](ctx, db, "read the refunds that followed a failover", refundsSQL, refundNotice.Seconds())
}

// rowsBackSQL adds up the usage that was inserted after one of the sorted times $1, and is dated before it. It bisects
// the transactions for the first time, and reads $2 rows from there. A transaction may get its id long after it has begun,
// so each probe takes the latest of 100 rows.
//
// It returns at least one row, and the last column of each says whether it has read all rows since then.
const rowsBackSQL = `
WITH RECURSIVE halves (lo, hi) AS (
    SELECT (SELECT xact FROM weir.usage ORDER BY xact LIMIT 1)::text::bigint,
           (SELECT xact FROM weir.usage ORDER BY xact DESC LIMIT 1)::text::bigint + 1
     UNION ALL
    SELECT CASE WHEN early THEN (lo + hi) / 2 ELSE lo END, CASE WHEN early THEN hi ELSE (lo + hi) / 2 END
      FROM halves, LATERAL (
           SELECT max(inserted_at) < ($1::timestamptz[])[1] AS early
             FROM (SELECT inserted_at FROM weir.usage WHERE xact >= ((lo + hi) / 2)::text::xid8 ORDER BY xact LIMIT 100) r) probe
     WHERE hi - lo > 1
), since AS (
    SELECT tenant_key, meter, at, value, inserted_at
      FROM weir.usage
     WHERE xact >= (SELECT max(lo) FROM halves)::text::xid8
     ORDER BY xact
     LIMIT $2
), sums AS MATERIALIZED ( -- the rows that aren't back are one group, without a tenant
    SELECT CASE WHEN is_back THEN tenant_key END AS tenant_key,
           CASE WHEN is_back THEN meter END AS meter,
           CASE WHEN is_back THEN date_trunc('hour', at, 'UTC') END AS hour,
           sum(value) AS value, count(*) AS rows, count(*) FILTER (WHERE value < 0) AS negative
      FROM (SELECT *, width_bucket(at, $1) < width_bucket(inserted_at, $1) AS is_back FROM since) r
     GROUP BY 1, 2, 3
)
SELECT coalesce(w.destination ->> 'lane', ''), coalesce(w.destination ->> 'customer', ''), coalesce(s.meter, ''),
       coalesce(extract(epoch FROM s.hour)::bigint, 0),
       coalesce(CASE w.aggregate WHEN 'count' THEN s.rows - 2 * s.negative ELSE s.value END, 0),
       total.rows < $2
  FROM (SELECT coalesce(sum(rows), 0) AS rows FROM sums) total
  LEFT JOIN sums s ON true
  LEFT JOIN LATERAL (
       SELECT destination, aggregate
         FROM weir.windows w
        WHERE (w.source, w.tenant_key, w.meter) = ('usage', s.tenant_key, s.meter)
          AND w.from_at >= s.hour AND w.from_at < s.hour + interval '1 hour'
          AND w.destination IS NOT NULL
        LIMIT 1) w ON true`

// rowsBack is the usage that was recorded again after failovers.
type rowsBack struct {
	amounts  map[usageHour]decimal.Decimal
	complete bool // all rows since then were read
}

// readRowsBack looks for the rows of the refunds' hours.
func (in Inspector) readRowsBack(ctx context.Context, refunds []Refund) (rowsBack, error) {
	back := rowsBack{amounts: map[usageHour]decimal.Decimal{}}
	var resumed []time.Time
	for _, r := range refunds {
		if r.Traceable {
			resumed = append(resumed, r.Resumed...)
		}
	}
	if len(resumed) == 0 {
		return back, nil
	}
	slices.SortFunc(resumed, time.Time.Compare)
	resumed = slices.CompactFunc(resumed, time.Time.Equal)
	var h usageHour
	var amount decimal.Decimal
	rows := fetch.Rows(ctx, in.DB, "look for usage that was recorded again", rowsBackSQL, resumed, mostRowsAfterLoss)
	err := rows.Each([]any{&h.Lane, &h.Customer, &h.Meter, &h.Hour, &amount, &back.complete}, func() error {
		back.amounts[h] = back.amounts[h].Add(amount)
		return nil
	})
	if pgerr.Missing(err) { // a role need not have the right to read raw usage
		return rowsBack{}, nil
	}
	return back, err
}

// recordLostRows is safe to follow twice, and also if the rows are back with other times.
const recordLostRows = "Compare your application's own records of that time with `weir explain`. " +
	"Record only the usage rows that weir lacks, with their original times. If your application has already recorded them " +
	"again, even with later times, record nothing."

// checkRefunds warns of the hours whose lost usage isn't back. Where weir can't tell, it only leaves a note.
func (in Inspector) checkRefunds(ctx context.Context, cases *problem.Found) error {
	refunds, err := ReadRefunds(ctx, in.DB)
	if err != nil {
		return err
	}
	back, err := in.readRowsBack(ctx, refunds)
	if err != nil {
		return err
	}
	var missing, unknown []Refund
	for _, r := range refunds {
		switch {
		case !r.Traceable || len(r.Resumed) == 0:
			unknown = append(unknown, r)
		case back.amounts[r.usageHour].GreaterThanOrEqual(r.Amount):
		case back.complete && r.Now.Sub(slices.MinFunc(r.Resumed, time.Time.Compare)) < in.KeepUsage:
			missing = append(missing, r)
		default:
			unknown = append(unknown, r)
		}
	}
	warnOfMissing(cases, missing)
	if len(unknown) > 0 {
		r := unknown[0]
		cases.Add(Refunded,
			"If the application has recorded its lost usage again, the bills are right, and there is nothing to do. "+
				"Otherwise record only the usage rows that are missing from `weir explain`, with their original times. "+
				"`weir reconcile list --resolved` shows the affected hours.",
			"after a failover, the provider had more usage than this database for %s, "+
				"so relays have taken the excess off the bill. One example is the hour %s of customer %s on meter %s",
			units.Plural(len(unknown), "hour"), units.Time(time.Unix(r.Hour, 0)), r.Billed, r.Event).Set(problem.Note)
	}
	return nil
}

func warnOfMissing(cases *problem.Found, missing []Refund) {
	const fix = recordLostRows + " Don't simply record the amount above, which can differ from what was lost." +
		" This warning ends when the rows are recorded again, or 7 days after the failover."
	for _, r := range missing[:min(len(missing), refundsNamed)] {
		found := cases.Add(Refunded, fix,
			"usage was probably lost in a failover: lane %s takes back %s from %s on meter %s for the hour %s, "+
				"because the provider had that usage and this database doesn't. The customer is probably billed too little",
			r.Lane, r.Amount, r.Billed, r.Event, units.Time(time.Unix(r.Hour, 0)))
		found.Subject = problem.Subject{Meter: r.Event, Customer: r.Billed}
	}
	if more := len(missing) - refundsNamed; more > 0 {
		cases.Add(Refunded, "`weir reconcile list --resolved` shows all hours that relays have corrected, "+
			"including those whose rows were recorded again. "+recordLostRows,
			"a failover has probably lost usage in %s too, so customers may be billed too little",
			units.Plural(more, "more hour"))
	}
}
