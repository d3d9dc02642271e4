package invoice

import (
	"context"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/reconcile"
)

// Only the latest of several levels becomes an item, so the items can't show that a line's own level was never sent.
// The windows can.

// levelsSQL returns the level that a database's windows give a line: the sum of the levels of the tenants that the
// customer has at its end, less what the period's earlier lines bill. A tenant counts if it has a window in the period,
// or if the meter repeats its level. What has missed a line that a new price ends is owed by the next line, and what
// that line has too much is given back, unless the period's last level reaches it. A line between them may then lack it.
const levelsSQL = linesSQL + `, levelled AS MATERIALIZED (
    SELECT *, max(at) OVER line AS closes, bool_or(kind = 'price' AND NOT opens) OVER line AS repriced
      FROM bounds b
     WHERE begins < ends AND NOT moved -- its new database has all levels
       AND EXISTS (SELECT FROM weir.windows w
                    WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate = 'last' OFFSET 0)
    WINDOW line AS (PARTITION BY n, tenant_key, meter)
), levels AS MATERIALIZED (
    SELECT l.*, v.*, (v.w).last_at >= CASE WHEN l.kind = 'price' THEN p.begins ELSE l.at END AS own,
           (SELECT greatest(l.at, max(at)) FROM weir.edges -- A line may show its whole period.
             WHERE tenant_key = l.tenant_key AND at < l.ends AND learnt ? l.meter) AS priced,
           (SELECT sum(level)
              FROM (SELECT coalesce(min(at), p.ends) AS ends FROM weir.edges -- p also ends with a dropped part
                     WHERE tenant_key = l.tenant_key AND at > l.closes AND coalesce(kinds ->> l.meter, kind) = 'period'
                       AND (l.meter = ANY (meters)) IS NOT FALSE) e, weir.last_levels(l.tenant_key, l.meter, e.ends, e.ends)
             WHERE l.repriced) AS final
      FROM levelled l, weir.period(l.tenant_key, l.meter, l.at) p, LATERAL (
           SELECT sum(level) AS level, (array_agg(latest) FILTER (WHERE newest))[1] AS w,
                  -- Retention may have removed a series' level of that time.
                  bool_or((latest).written_off IS NOT NULL OR level IS NULL AND series <> '{"": ""}'
                          AND l.meter IN (SELECT meter FROM weir.past_windows)) AS unknown
             FROM weir.last_levels(l.tenant_key, l.meter, l.closes, l.closes)) v
     WHERE l.opens
), addressed AS MATERIALIZED ( -- A level is repeated for whoever pays at the line's start.
    SELECT l.*, a.mapping_version, next.first_at < l.closes AS undivided,
           CASE WHEN own THEN a.address ELSE coalesce(next.destination, a.configured) END AS address
      FROM levels l
      LEFT JOIN LATERAL (
           SELECT * FROM weir.windows
            WHERE tenant_key = l.tenant_key AND meter = l.meter AND aggregate = 'last'
              AND from_at > l.closes - interval '1 hour' AND last_at >= l.closes
            ORDER BY from_at
            LIMIT 1) next ON true,
           LATERAL (SELECT CASE WHEN own THEN w ELSE jsonb_populate_record(w, jsonb_build_object('first_at', l.at)) END
                    OFFSET 0) b (billed),
           weir.address(billed) a,
           weir.payer(l.tenant_key, $1, l.meter, least(l.closes, l.ends) - interval '1 second') y
     WHERE (y.standing NOT IN ('free', 'unknown') AND y.customer = l.customer) IS NOT FALSE
       AND (own OR next.first_at < l.closes OR coalesce(l.kind <> 'price', l.whole) AND EXISTS (
            SELECT FROM weir.audits r WHERE r.kind = 'repeat/' || l.meter AND r.next_at < l.ends AND r.at > l.begins))
), summed AS (
    SELECT n, meter, address, array_agg(tenant_key ORDER BY tenant_key) AS tenants, max(mapping_version) AS version,
           max(at) AS opens, max((w).last_at) AS last_at, sum(level) AS level, bool_or(repriced) AS repriced,
           max(closes) AS closes, max(priced) AS priced, sum(final) AS final
      FROM addressed
     WHERE address ->> 'lane' = $1 AND address ->> 'mode' = $2
     GROUP BY n, meter, address
    HAVING count(level) > 0 AND bool_or(unknown OR undivided) IS NOT TRUE
)
SELECT tenants[1], address, version, greatest(opens, last_at), n, meter, last_at, true,
       least(greatest(level, final), CASE WHEN repriced THEN weir.billed_level(tenants, meter, address, closes) END)
       - (SELECT coalesce(max(least(weir.billed_level(tenants, meter, address, e), (
                 SELECT greatest(sum(v.level), final)
                   FROM (SELECT tenant_key FROM weir.edges -- Some may have left since.
                          WHERE at = e AND learnt IS NOT NULL AND learnt ->> meter = address ->> 'customer'
                          UNION
                         SELECT unnest(tenants)) t, weir.last_levels(t.tenant_key, meter, e, e) v
                  WHERE repriced
                 HAVING count(v.level) > 0))), 0)
            FROM weir.earlier_lines(tenants, meter, address ->> 'customer', priced), upper(during) e)
  FROM summed s
 WHERE NOT EXISTS ( -- Without a history of who pays, only its windows show a tenant who has left and never sent the sum.
       SELECT FROM weir.windows w
        WHERE hashtext(w.meter || destination::text) = hashtext(s.meter || address::text) AND destination = address
          AND aggregate || '' = 'last' AND billed_at IS NULL AND w.last_at >= opens AND w.last_at < closes
          AND w.tenant_key <> ALL (ARRAY(SELECT tenant_key FROM lines l WHERE l.n = s.n)) OFFSET 0)`

// addLevels adds a line's level to its tally if no item has it.
func (c *comparison) addLevels(ctx context.Context) error {
	found, err := c.find(ctx, levelsSQL, c.without(func(t *tally) bool { return t.formula != reconcile.Last || t.byHand }))
	// A tenant who has moved has a level in several databases. The one with the latest usage holds.
	slices.SortStableFunc(found, func(a, b finding) int { return b.at.Compare(a.at) })
	levels := map[*tally]decimal.Decimal{}
	senders := map[*tally][][2]string{} // databases and meters
	seen := map[finding]bool{}
	for _, f := range found {
		if of := (finding{line: f.line, tenant: f.tenant, meter: f.meter}); !seen[of] {
			seen[of] = true
			levels[f.line] = levels[f.line].Add(f.amount)
			senders[f.line] = append(senders[f.line], [2]string{f.database, f.meter})
		}
	}
	for t, level := range levels {
		cause := MissedLevel
		if len(slices.Compact(senders[t])) > 1 {
			cause = SharedLevel
		}
		if !t.usage(nil).Equal(decimal.Max(level, decimal.Zero)) {
			t.addLacking(cause, level)
		}
	}
	return err
}
