-- Sets aside what summed events with a primary key lack after a gap in their triggers. Unlike a pass of the comparison,
-- it believes today's lookups, and reads the table and its usage in one statement.
CREATE OR REPLACE FUNCTION weir.find_missed(m weir.followed_meters, times tstzrange)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_nestloop TO 'on'
 SET enable_hashjoin TO 'on'
 SET plan_cache_mode TO 'force_custom_plan'
 SET jit TO 'off'
AS $function$
DECLARE
    pass_id uuid := gen_random_uuid();
BEGIN
    EXECUTE format($query$
        WITH sides AS (
            SELECT (r).key COLLATE "C", (r).at, (r).tenant_key COLLATE "C", (r).dimensions, coalesce((r).value, 0) AS value, 0 AS billed
              FROM (%s) q (r)
             UNION ALL
            SELECT key, at, tenant_key, dimensions, NULL, value FROM weir.usage WHERE meter = $2
             UNION ALL
            SELECT key, at, tenant_key, dimensions, NULL, coalesce(value, 0)
              FROM weir.waiting_usage w,
                   jsonb_to_recordset(CASE jsonb_typeof(data) WHEN 'array' THEN data ELSE jsonb_build_array(coalesce(usage, '{}')) END)
                   r (key text, at timestamptz, tenant_key text, dimensions jsonb, value numeric)
             WHERE w.meter = $2 AND w.reason <> 'posted'
        ), shares AS (
            SELECT key, at, tenant_key, dimensions, sum(round(value, 20)) AS value, sum(round(billed, 20)) AS billed
              FROM sides
             WHERE at <@ $3 AND starts_with(key, $4 || ':')
             GROUP BY 1, 2, 3, 4
        )
        INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, cause, payers)
        SELECT $1, key, at, min(tenant_key) FILTER (WHERE value IS NOT NULL),
               (min(dimensions::text) FILTER (WHERE value IS NOT NULL))::jsonb,
               coalesce(sum(value), 0), coalesce(sum(value), 0) - sum(billed),
               CASE count(value) WHEN 0 THEN 'vanished' ELSE 'differs' END,
               jsonb_agg(jsonb_build_object('tenant_key', tenant_key, 'dimensions', dimensions, 'value', billed)) FILTER (WHERE billed > 0)
          FROM shares
         GROUP BY key, at
        HAVING coalesce(sum(value), 0) <> sum(billed)$query$, weir.readings_sql(ARRAY[m], m.mapping ->> 'table'))
      USING pass_id, m.meter, times, m.source;

    SET LOCAL enable_nestloop = off; -- the scratch table has no useful statistics
    DELETE FROM weir.row_differences
     WHERE pass = pass_id AND cause = 'differs'
       AND (key, at) IN (SELECT key, row_at FROM weir.row_notes WHERE meter = m.meter AND note IN ('moving', 'decided'));
    PERFORM weir.cover_differences(pass_id);
    m.upgraded_at := NULL; -- the gap explains these differences
    PERFORM weir.offer_differences(m, pass_id, now());
END
$function$;
