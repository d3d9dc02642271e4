-- Keeps the bill in the old unit if a column has got a smaller one before the settings followed.
--
-- Say ALTER TABLE has turned dollars into cents. All older rows then say 100 times their bill, and a newer row of 300 was
-- billed 300. This takes 297 of that back, and offers them like the older rows' differences. Settings that divide by 100
-- withdraw all these offers. Until then each new row is overbilled too, so weir.audits asks for the next pass.
CREATE OR REPLACE FUNCTION weir.hold_new_unit(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    older record;
BEGIN
    WITH underbilled AS (
        SELECT at, value / (value - lacking) AS factor, scale(trim_scale(value - lacking)) AS decimals
          FROM weir.row_differences
         WHERE pass = c.pass AND cause = 'differs' AND lacking > 0 AND value > lacking
    )
    -- What an earlier pass has rounded down has a larger factor, so it is enough that three rows share the smallest.
    SELECT count(*) AS rows, max(at) AS last_at, min(factor) AS factor, max(decimals) AS decimals
      INTO older
      FROM underbilled
     WHERE factor >= 5
    HAVING (array_agg(factor ORDER BY factor))[3] <= min(factor) * 1.01;
    IF NOT FOUND OR m.mapping ->> 'kind' <> 'sum' THEN
        RETURN;
    END IF;
    IF older.rows < 0.9 * (SELECT count(*) FROM weir.compared_rows
                            WHERE pass = c.pass AND value > 0 AND at BETWEEN greatest(c.rows_from, m.remapped_at) AND older.last_at) THEN
        RETURN;
    END IF;

    INSERT INTO weir.audits (kind, next_at, at) VALUES (concat_ws('/', 'surplus', m.source, m.meter), now(), clock_timestamp())
        ON CONFLICT (kind) DO UPDATE SET at = excluded.at, result = NULL;

    WITH bills AS (
        SELECT key, at, min(tenant_key) AS tenant_key, sum(value) AS value
          FROM weir.usage
         WHERE meter = m.meter AND at > older.last_at AND starts_with(key, m.source || ':')
         GROUP BY key, at
        HAVING min(tenant_key) = max(tenant_key) AND bool_and(pg_visible_in_snapshot(xact, c.snapshot))
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, cause)
    SELECT DISTINCT ON (key, at) c.pass, key, at, tenant_key, dimensions, value,
           value - trunc(value / older.factor, older.decimals), 'new_unit'
      FROM weir.compared_rows r
      JOIN bills USING (key, at, tenant_key, value)
     WHERE pass = c.pass AND value > 0
       AND NOT EXISTS (SELECT FROM weir.waiting_usage w WHERE w.meter = m.meter AND w.usage ->> 'key' = r.key)
       AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE n.meter = m.meter AND n.key = r.key);

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), clock_timestamp(), 'approved')
       FROM weir.row_differences d, weir.difference_readings(m, d.key, d.at, d.tenant_key, d.dimensions, -d.lacking) r
      WHERE d.pass = c.pass AND d.cause = 'new_unit'
      GROUP BY d.tenant_key, date_trunc('hour', d.at);
    UPDATE weir.row_differences SET cause = 'differs' WHERE pass = c.pass AND cause = 'new_unit';
END
$function$;
