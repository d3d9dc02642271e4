-- Returns the events that have come in the hour before older ones of their tenant and time were deleted, as when rows are
-- copied to new ids first. Each is returned once, dated like that deletion. Unless a table replaces its rows, times
-- that may be equal by chance don't count: dates, and the whole second in which a row is inserted. Beyond that hour,
-- retention does the same. So for a week, it takes a time with a fraction of a second, and an event that came an hour late.
CREATE OR REPLACE FUNCTION weir.forerunners(m weir.followed_meters, since timestamp with time zone)
 RETURNS SETOF weir.usage
 LANGUAGE sql
 SET enable_hashjoin TO 'on'
 SET enable_nestloop TO 'off'
AS $function$
WITH gone AS MATERIALIZED (
    SELECT at, tenant_key, min(dimensions::text)::jsonb AS dimensions, max(deleted_at) AS deleted_at,
           min((SELECT coalesce(billed_at, '-infinity') FROM weir.billed_rows b WHERE (b.at, row_hash) = (d.at, weir.row_hash(meter, key)))) AS first_billed
      FROM weir.deleted_rows d WHERE deleted_at > since AND (source, meter) = (m.source, m.meter) GROUP BY 1, 2
)
UPDATE weir.billed_rows b SET billed_at = NULL
  FROM gone g
 WHERE b.at = ANY (ARRAY(SELECT DISTINCT at FROM gone)) AND (b.at, tenant_hash) = (g.at, hashtext(m.meter || ' ' || tenant_key))
   AND billed_at > first_billed AND billed_at < deleted_at
   AND billed_at > deleted_at - CASE WHEN b.at <> date_trunc('second', b.at) AND billed_at > greatest(first_billed, b.at) + '1 hour' THEN interval '7 days' ELSE '1 hour' END
   AND row_hash <> weir.row_hash(m.meter, m.source || ':~') -- weir's own corrections
   AND (m.mapping ? 'reinserted' OR weir.has_primary_key(m) AND m.mapping ->> 'kind' <> 'period_counters'
        AND b.at NOT IN (date_trunc('day', b.at, m.mapping ->> 'zone'), date_trunc('day', b.at, 'UTC'))
        AND (b.at <> date_trunc('second', b.at) OR billed_at > b.at + interval '1 min'))
   AND NOT EXISTS (SELECT FROM weir.deleted_rows d WHERE d.at = ANY (ARRAY(SELECT at FROM gone)) AND (d.at, weir.row_hash(meter, key)) = (b.at, row_hash))
RETURNING tenant_key, m.meter, value, b.at, dimensions, m.source || ':?', '0'::xid8, deleted_at
$function$;
