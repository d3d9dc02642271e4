package scope

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// countsSQL returns the settle.Count of the tenants $3 from $4 to $5. A window that is due counts with all that it may
// send. A maximum is a stack of layers, each of which is in the windows that reach it.
//
// A series has all windows for one customer and meter of the provider, whatever the settings have called the way there.
// They count under the latest of those names. As in emit/sql/peaks.sql, two meters that were sent side by side add up.
const countsSQL = `
WITH found AS MATERIALIZED (
    SELECT w.*, a.address, a.mapping_version, coalesce(w.billed_at, (
           SELECT least(w.last_at, date_trunc('minute', until, 'UTC') - interval '1 second') -- as an item would be
             FROM weir.period(w.tenant_key, w.meter, w.last_at))) AS dated
      FROM weir.windows w, weir.address(w) a
     WHERE w.tenant_key = ANY ($3) AND w.aggregate IN ('max', 'unique') AND w.last_at >= $4 AND w.from_at < $5
       AND w.free IS NULL AND a.address ->> 'lane' = $1 AND a.address ->> 'mode' = $2
       AND NOT EXISTS (SELECT FROM weir.tenants t WHERE t.tenant_key = w.tenant_key AND t.state = 'moved')
), ways AS MATERIALIZED (
    SELECT DISTINCT ON (meter, address) meter, address, mapping_version, last_at
      FROM found
     ORDER BY meter, address, last_at DESC
), names AS MATERIALIZED (
    SELECT own.meter, own.address, latest.meter AS series, latest.address AS latest_address,
           CASE WHEN latest.address <> own.address THEN latest.mapping_version END AS latest_version
      FROM ways own, LATERAL (
           SELECT *
             FROM ways other
            WHERE weir.same_meter(own.address, other.address) AND (own.meter = other.meter OR (
                  SELECT NOT bool_or(f.fact <> 'beside ' || f.value)
                    FROM weir.lane_facts f
                   WHERE f.fact IN ('beside ' || own.meter, 'beside ' || other.meter) AND f.value IN (own.meter, other.meter)))
            ORDER BY last_at DESC, meter, address
            LIMIT 1) latest
), counted AS MATERIALIZED (
    SELECT source, tenant_key, meter, from_at, dimensions, aggregate, total, emitted, next_at, dated, series,
           latest_address AS address, coalesce(latest_version, mapping_version) AS mapping_version
      FROM found JOIN names USING (meter, address)
)
SELECT tenant_key, address, mapping_version, dated, ARRAY[dated],
       CASE WHEN next_at IS NULL THEN emitted ELSE greatest(emitted, total) END, 0.0
  FROM counted
 UNION ALL
SELECT tenant_key, address, mapping_version, dated, array_agg(dated) OVER down, lead(total, 1, 0.0) OVER down - total, 0
  FROM counted
 WHERE aggregate = 'max'
WINDOW down AS (PARTITION BY tenant_key, series, dimensions, address ORDER BY total DESC ROWS UNBOUNDED PRECEDING)
 UNION ALL
SELECT tenant_key, address, min(version), dates[1], dates, -count(*), 0
  FROM (SELECT tenant_key, address, min(mapping_version) AS version, array_agg(dated ORDER BY dated) AS dates
          FROM counted JOIN weir.seen USING (source, tenant_key, meter, from_at, dimensions)
         GROUP BY tenant_key, series, dimensions, address, key) keys
 GROUP BY tenant_key, address, dates
 UNION ALL
SELECT e.tenant_key, a.address, a.mapping_version, e.at,
       CASE WHEN effect = 'dropped' THEN ARRAY[e.at] WHEN e.learnt IS NOT NULL THEN ARRAY[p.ends] END, 0,
       (SELECT coalesce(sum((SELECT sum(level) FROM weir.last_levels(o.tenant_key, m.meter, closes, closes) l
                             HAVING max((l.latest).last_at) >= p.begins)), 0)
          FROM weir.edges o -- One tenant may have sent the levels of all.
         WHERE o.at = e.at AND o.learnt IS NOT NULL AND o.learnt ->> m.meter = a.address ->> 'customer')
       - weir.billed_level(ARRAY[e.tenant_key], m.meter, a.address, e.at - interval '1 second')
  FROM weir.edges e, (SELECT DISTINCT meter FROM weir.meters) m, coalesce(e.kinds ->> m.meter, e.kind) effect,
       LATERAL (SELECT w FROM weir.windows w
                 WHERE (w.tenant_key, w.meter, w.aggregate) = (e.tenant_key, m.meter, 'last') AND w.from_at < e.at
                 ORDER BY w.from_at DESC
                 LIMIT 1) latest, weir.address(w) a, weir.period(e.tenant_key, m.meter, e.at) p,
       LATERAL (SELECT coalesce(min(n.at), p.ends) AS closes FROM weir.edges n -- p also ends with a dropped part
                 WHERE n.tenant_key = e.tenant_key AND n.at > e.at AND coalesce(n.kinds ->> m.meter, n.kind) = 'period'
                   AND (m.meter = ANY (n.meters)) IS NOT FALSE) billing
 WHERE e.tenant_key = ANY ($3) AND e.at BETWEEN $4 AND $5 AND a.address ->> 'lane' = $1
   AND effect IN ('dropped', 'price')`

// Counts returns what the windows of some tenants have counted for a customer's meter in the periods of its gaps.
func (c *Config) Counts(ctx context.Context, names []string, meter string, tenants []string, gaps []*settle.Gap,
) (all []settle.Count, err error) {
	var times []time.Time
	for _, g := range gaps {
		if g.OwedForPeriod() {
			times = append(times, g.Period, ledger.Later(g.Closes, g.Used.End))
		}
	}
	if times == nil || tenants == nil {
		return nil, nil
	}
	found := make([][]settle.Count, len(c.Ledger()))
	err = c.Ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		var count settle.Count
		windows := ledger.Windows{SQL: countsSQL, Columns: []any{&count.Windows, &count.Amount, &count.Reached}, Sent: true}
		windows.Args = []any{tenants, ledger.Earlier(times...), ledger.Later(times...)}
		return d.EachWindow(ctx, windows, func(_ string, u ledger.Usage) {
			if u.Meter == meter && slices.Contains(names, u.Customer) {
				count.Change = u.At
				found[i] = append(found[i], count)
			}
		})
	})
	return slices.Concat(found...), err
}
