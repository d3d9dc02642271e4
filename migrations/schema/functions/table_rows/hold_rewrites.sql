-- Asks a person about changes of sums and counters if they look like a new unit: 20 rows have moved over fivefold in the
-- same direction within five minutes. Requests that end do that too, so rows of the last hour count only if most share
-- their factor. A row that falls to 0 by itself is a refund, and counts only with its like. Once a person has called such
-- changes real, those of up to twice their size are ordinary. A change that doesn't count is held only if it has the
-- statement or the factor of those that do.
CREATE OR REPLACE FUNCTION weir.hold_rewrites()
 RETURNS void
 LANGUAGE sql
AS $function$
WITH changes AS (
    SELECT id, source, meter, reason, noted_at, factor,
           CASE WHEN factor > 1 THEN 'up' WHEN max(factor) OVER (PARTITION BY source, meter, noted_at, factor > 1) > 0 THEN 'down' END AS direction,
           coalesce(was -> 0 ->> 'at', usage ->> 'at')::timestamptz < noted_at - interval '1 hour'
           OR factor > 0 AND 2 * count(*) OVER (PARTITION BY source, meter, round(ln(nullif(factor, 0)), 2))
                             > count(*) OVER (PARTITION BY source, meter, factor > 1) AS counts
      FROM weir.waiting_usage CROSS JOIN CAST(usage ->> 'factor' AS numeric) factor
      LEFT JOIN (SELECT meter, min(nullif(level, 0)) / 2 AS lowest, max(level) * 2 AS highest, min(level) AS smallest
                   FROM weir.row_notes WHERE note = 'rescaled' GROUP BY meter) billed USING (meter)
     WHERE factor NOT BETWEEN least(lowest, 1) AND greatest(highest, 1) AND factor IS DISTINCT FROM smallest
       AND (reason IN ('late', 'posted', 'pending') OR reason IN ('old', 'lowered') AND noted_at > now() - interval '10 min')
)
SELECT weir.hold_changes(array_agg(id), 'rescaled')
  FROM (SELECT *, count(*) FILTER (WHERE counts) OVER nearby AS together,
               bool_or(counts) OVER (PARTITION BY source, meter, direction, noted_at)
               OR factor BETWEEN min(factor) FILTER (WHERE counts) OVER alike / 1.01 AND max(factor) FILTER (WHERE counts) OVER alike * 1.01 AS belongs
          FROM changes
        WINDOW alike AS (PARTITION BY source, meter, direction), nearby AS (alike ORDER BY noted_at RANGE BETWEEN '5 min' PRECEDING AND '5 min' FOLLOWING)) c
 WHERE together >= 20 AND belongs AND reason NOT IN ('old', 'lowered')
HAVING count(*) > 0
$function$;
