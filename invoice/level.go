package invoice

import (
	"context"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/reconcile"
)

// Only the latest of several levels becomes an item, so the items can't show that a line's own level was never sent.
// The windows can.

// hasLevelSQL holds for a window that has counted a level, here or in the tenant's earlier database. Others only repeat one.
const hasLevelSQL = `w.aggregate = 'last' AND (w.rows > 0 OR w.brought IS NOT NULL AND w.dimensions <> '{"": ""}')`

// overlapping is among how many of a series' last windows the latest level is: those of several databases may share an hour.
const overlapping = "8"

// levelsSQL returns the level that each tenant's windows give a line: the sum of the series' latest levels, as of the line's
// latest usage, or as of its start if it has none and the meter repeats its level. A row without the flag has a level
// from before a new price, which counts only beside another tenant's. A tenant who has joined or left the customer
// within a line is left out. The other rows then name no meter, and add up to the least that is owed.
const levelsSQL = linesSQL + `, levelled AS MATERIALIZED (
    SELECT *, max(at) OVER (PARTITION BY n, tenant_key, meter) AS closes
      FROM bounds b
     WHERE begins < ends
       AND EXISTS (SELECT FROM weir.windows w
                    WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate = 'last' OFFSET 0)
), changed AS MATERIALIZED (
    SELECT n, meter, tenant_key
      FROM lines l
     WHERE meter = ANY (ARRAY(SELECT DISTINCT meter FROM levelled))
       AND EXISTS (SELECT FROM weir.payers y
                    WHERE (y.tenant_key, y.exporter) = (l.tenant_key, $1) AND y.since > l.begins AND y.since < l.ends)
       AND (((weir.payer(tenant_key, $1, meter, begins + interval '1 minute')).customer = customer) IS TRUE)
        <> (((weir.payer(tenant_key, $1, meter, ends - interval '1 second')).customer = customer) IS TRUE)
)
SELECT l.tenant_key,
       a.address || jsonb_build_object('customer', coalesce(own.customer, next.customer, a.configured ->> 'customer')),
       a.mapping_version, moment.at, l.n,
       CASE WHEN (l.n, l.meter) IN (SELECT n, meter FROM changed) THEN '' ELSE l.meter END, (v.newest).last_at,
       own.last_at IS NOT NULL OR l.kind IS DISTINCT FROM 'price', v.level
  FROM (SELECT * FROM levelled WHERE opens) l
 CROSS JOIN LATERAL (
       WITH RECURSIVE series (dimensions) AS (
           SELECT min(w.dimensions) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.aggregate = 'last'
            UNION ALL
           SELECT (SELECT min(w.dimensions) FROM weir.windows w
                    WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.aggregate = 'last' AND w.dimensions > s.dimensions)
             FROM series s
            WHERE s.dimensions IS NOT NULL)
       SELECT array_agg(dimensions) AS list FROM series WHERE dimensions IS NOT NULL) series
  LEFT JOIN LATERAL (
       SELECT w.last_at, w.destination ->> 'customer' AS customer
         FROM unnest(series.list) s, LATERAL (
              SELECT * FROM weir.windows w
               WHERE (w.tenant_key, w.meter, w.dimensions) = (l.tenant_key, l.meter, s) AND ` + hasLevelSQL + `
                 AND w.from_at > l.at - interval '1 hour' AND w.from_at < l.closes AND w.last_at >= l.at AND coalesce(w.first_at, w.from_at) < l.closes
                 AND (w.destination ->> 'customer' = l.customer) IS NOT FALSE
               ORDER BY w.from_at DESC
               LIMIT ` + overlapping + `) w
        ORDER BY w.last_at DESC
        LIMIT 1) own ON true
  LEFT JOIN LATERAL ( -- A level is repeated for the tenant's customer at the period's start.
       SELECT w.destination ->> 'customer' AS customer
         FROM unnest(series.list) s, LATERAL (
              SELECT * FROM weir.windows w
               WHERE (w.tenant_key, w.meter, w.dimensions) = (l.tenant_key, l.meter, s) AND w.aggregate = 'last' AND w.from_at >= l.at
               ORDER BY w.from_at
               LIMIT 1) w
        WHERE own.last_at IS NULL
        ORDER BY w.from_at
        LIMIT 1) next ON true
 CROSS JOIN LATERAL (SELECT coalesce(own.last_at + interval '1 microsecond', l.at) AS at) moment
 CROSS JOIN LATERAL (
       SELECT sum(total) FILTER (WHERE (names = newest_names) IS NOT FALSE) AS level, (array_agg(whole ORDER BY last_at DESC))[1] AS newest
         FROM (SELECT w.*, first_value(w.names) OVER (ORDER BY w.last_at DESC) AS newest_names
                 FROM unnest(series.list) s, LATERAL (
                      SELECT * FROM (
                      SELECT w.*, w AS whole FROM weir.windows w
                       WHERE (w.tenant_key, w.meter, w.dimensions) = (l.tenant_key, l.meter, s) AND ` + hasLevelSQL + `
                         AND w.from_at < moment.at AND coalesce(w.first_at, w.from_at) < moment.at
                       ORDER BY w.from_at DESC
                       LIMIT ` + overlapping + `) w
                       ORDER BY w.last_at DESC, w.from_at DESC
                       LIMIT 1) w) latest
       HAVING bool_and(last_at < moment.at AND written_off IS NULL)
              -- Retention may have removed a series' level of that time.
          AND (count(*) = cardinality(array_remove(series.list, '{"": ""}')) OR NOT EXISTS (SELECT FROM weir.past_windows p WHERE p.meter = l.meter))) v
 CROSS JOIN LATERAL ( -- A level that was recorded while it was free is repeated for whoever pays at the line's start.
       SELECT CASE WHEN own.last_at IS NULL AND (v.newest).free IS NOT NULL
                   THEN jsonb_populate_record(v.newest, jsonb_build_object('first_at', l.at))
                   ELSE v.newest END AS w
       OFFSET 0) billed
 CROSS JOIN LATERAL weir.address(billed.w) a
 WHERE a.address ->> 'lane' = $1 AND a.address ->> 'mode' = $2
   AND (l.n, l.meter, l.tenant_key) NOT IN (TABLE changed)
   AND (own.last_at IS NOT NULL OR NOT EXISTS ( -- A tenant who has left repeats nothing.
        SELECT FROM weir.payer(l.tenant_key, $1, l.meter, l.at + interval '1 minute') y
         WHERE y.standing IN ('free', 'unknown')))
   AND NOT l.moved -- its new database has all levels
   AND CASE WHEN own.last_at IS NOT NULL THEN own.last_at < l.closes
            WHEN l.kind = 'price' THEN EXISTS (
                 SELECT FROM weir.period(l.tenant_key, l.meter, l.at) p, weir.windows w
                  WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.aggregate = 'last'
                    AND w.last_at >= p.begins AND w.last_at < l.at)
            ELSE EXISTS (SELECT FROM weir.audits r WHERE r.kind = 'repeat/' || l.meter AND r.next_at < l.ends AND r.at > l.begins)
                 AND coalesce(l.kind = 'period', l.whole) END`

// addLevels adds a line's level to its tally if no item has it.
func (c *comparison) addLevels(ctx context.Context) error {
	found, err := c.find(ctx, levelsSQL, func(t *tally) bool { return t.formula == reconcile.Last && !t.byHand })
	// A tenant who has moved has a level in several databases. The one with the latest usage holds.
	slices.SortStableFunc(found, func(a, b finding) int { return b.at.Compare(a.at) })
	levels := map[*tally][]finding{} // one for each tenant's meter
	seen := map[finding]bool{}
	for _, f := range found {
		if of := (finding{line: f.line, tenant: f.tenant, meter: f.meter}); !seen[of] {
			seen[of] = true
			levels[f.line] = append(levels[f.line], f)
		}
	}
	for t, all := range levels {
		var level decimal.Decimal
		cause := MissedLevel
		for _, f := range all {
			level = level.Add(f.amount)
			if f.database != all[0].database || f.meter != all[0].meter {
				cause = SharedLevel
			}
		}
		owed := slices.ContainsFunc(all, func(f finding) bool { return f.flag })
		if all[0].meter == "" {
			level = decimal.Max(level, t.usage(nil))
		}
		if owed && !t.usage(nil).Equal(decimal.Max(level, decimal.Zero)) {
			t.addLacking(cause, level)
		}
	}
	return err
}
