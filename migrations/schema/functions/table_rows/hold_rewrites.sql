-- Leaves changes of sums and counters to a person if they look like a new unit: 20 rows have moved over fivefold in the same
-- direction within five minutes. Requests that end do that too, so rows of the last hour count only if most share their
-- factor. Once a person has billed such changes, those of up to twice their size are ordinary.
CREATE OR REPLACE FUNCTION weir.hold_rewrites()
 RETURNS void
 LANGUAGE sql
AS $function$
WITH changes AS (
    SELECT id, source, meter, reason, noted_at, factor > 1 AS rises,
           coalesce(was -> 0 ->> 'at', usage ->> 'at')::timestamptz < noted_at - interval '1 hour'
           OR factor > 0 AND 2 * count(*) OVER (PARTITION BY source, meter, round(ln(nullif(factor, 0)), 2))
                             > count(*) OVER (PARTITION BY source, meter, factor > 1) AS counts
      FROM weir.waiting_usage CROSS JOIN CAST(usage ->> 'factor' AS numeric) factor
      LEFT JOIN (SELECT meter, min(nullif(level, 0)) / 2 AS lowest, max(level) * 2 AS highest, min(level) AS smallest
                   FROM weir.row_notes WHERE note = 'rescaled' GROUP BY meter) billed USING (meter)
     WHERE factor NOT BETWEEN least(lowest, 1) AND greatest(highest, 1) AND factor IS DISTINCT FROM smallest
       AND (reason IN ('late', 'posted', 'pending') AND NOT usage ? 'cause' OR reason = 'old' AND noted_at > now() - interval '10 min')
), held AS (
    UPDATE weir.waiting_usage w SET reason = 'old', usage = usage || '{"cause": "rescaled"}'
      FROM (SELECT *, count(*) FILTER (WHERE counts) OVER nearby AS together FROM changes
            WINDOW nearby AS (PARTITION BY source, meter, rises ORDER BY noted_at RANGE BETWEEN '5 min' PRECEDING AND '5 min' FOLLOWING)) c
     WHERE w.id = c.id AND together >= 20 AND c.reason <> 'old'
 RETURNING data, c.reason = 'posted' AS was_billed
)
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
SELECT tenant_key, meter, -value, at, dimensions, key FROM held, jsonb_populate_recordset(NULL::weir.reading, data) WHERE was_billed AND value <> 0
$function$;
