-- Marks the vanished rows of a pass that were billed again under new keys, as when a table is refilled from a file.
--
-- A twin has the time, tenant and value of a vanished row, was billed later, and is in the table. Chance makes twins
-- too, above all in a table whose rows are deleted once they are processed. So it takes a refill: three or more rows
-- whose twins came without a minute's pause, only after all of those rows, and as most of their transactions.
--
--   copied_row    The times have microseconds. Three differ, or they are those of the first inserts.
--   maybe_copied  The times are coarser, so the numbers must agree: most of what these tenants have deleted in two
--                 days has exactly one twin. Two devices can still make that pattern.
--
-- Rows that were dealt with keep their places, so that no twin counts twice.
CREATE OR REPLACE FUNCTION weir.find_copied_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences d
                    WHERE pass = c.pass AND cause = 'vanished'
                      AND (at, -lacking) IN (SELECT at, value FROM weir.compared_rows WHERE pass = c.pass)) THEN
        RETURN;
    END IF;
    WITH bills AS (
        SELECT key, at, tenant_key, dimensions, sum(value) AS total, min(inserted_at) AS billed_at,
               (array_agg(value ORDER BY inserted_at, ctid))[1] AS first_value
          FROM weir.usage
         WHERE meter = m.meter AND at >= greatest(c.rows_from, c.read_from) AND starts_with(key, m.source || ':')
         GROUP BY key, at, tenant_key, dimensions
        HAVING bool_and(pg_visible_in_snapshot(xact, c.snapshot))
    ), notes AS (
        SELECT key, row_at AS at, max(level) AS taken_back
          FROM weir.row_notes
         WHERE meter = m.meter AND note IN ('copied', 'approved', 'decided')
         GROUP BY key, row_at
    ), rows AS (
        SELECT key, at, b.tenant_key, b.dimensions, billed_at, gone, n.key IS NOT NULL AS settled,
               coalesce(taken_back, CASE WHEN gone THEN total ELSE first_value END) AS value,
               date_trunc('milliseconds', at) <> at AS precise
          FROM bills b
          LEFT JOIN notes n USING (key, at)
          LEFT JOIN (SELECT key, at, lacking FROM weir.row_differences WHERE pass = c.pass AND cause = 'vanished') d USING (key, at),
               LATERAL (SELECT taken_back IS NOT NULL OR lacking IS NOT NULL) g (gone)
         WHERE taken_back IS NOT NULL OR lacking IS NULL OR total = -lacking -- one tenant has paid, and no change waits
    ), matched AS (
        SELECT *, (NOT gone AND NOT settled AND billed_at > min(billed_at) FILTER (WHERE gone) OVER alike
                   AND billed_at >= max(billed_at) FILTER (WHERE gone) OVER alike) IS TRUE AS is_twin
          FROM rows
         WHERE value > 0
        WINDOW alike AS (PARTITION BY at, tenant_key, dimensions, value)
    ), loaded AS ( -- An earlier refill may have vanished too. The same twins stand for each load.
        SELECT *, is_twin AND avg(is_twin::int) OVER transaction > 0.5 AS is_copy,
               CASE WHEN precise OR min(at) OVER transaction < max(at) OVER transaction THEN billed_at END AS load
          FROM matched
        WINDOW transaction AS (PARTITION BY billed_at)
    ), counted AS (
        SELECT *, count(*) FILTER (WHERE is_copy) OVER alike AS copies,
               min(billed_at) FILTER (WHERE is_copy) OVER alike AS copied_at,
               count(*) FILTER (WHERE gone AND NOT settled) OVER alike AS gone_in_all,
               count(*) OVER same_load AS gone_in_load,
               row_number() OVER (same_load ORDER BY billed_at DESC, key) AS place
          FROM loaded
         WHERE gone OR is_copy
        WINDOW alike AS (PARTITION BY at, tenant_key, dimensions, value),
               same_load AS (PARTITION BY at, tenant_key, dimensions, value, gone, load)
    ), vanished AS (
        SELECT *, place <= copies AND billed_at < copied_at AS is_copied FROM counted WHERE gone
    ), deleted AS (
        SELECT tenant_key, count(*) AS rows
          FROM vanished
         WHERE NOT is_copied AND NOT settled AND billed_at > c.began_at - interval '2 days'
         GROUP BY tenant_key
    ), originals AS (
        SELECT *, count(*) FILTER (WHERE pause > interval '1 min') OVER (ORDER BY copied_at) AS refill,
               settled OR copies IN (gone_in_all, gone_in_load) AS is_exact
          FROM (SELECT *, copied_at - lag(copied_at) OVER (ORDER BY copied_at) AS pause FROM vanished WHERE is_copied) v
    ), others AS (
        SELECT refill, sum(rows) AS deleted
          FROM (SELECT DISTINCT refill, tenant_key FROM originals) tenants
          JOIN deleted USING (tenant_key)
         GROUP BY refill
    ), refills AS (
        SELECT refill,
               CASE WHEN count(DISTINCT at) FILTER (WHERE precise) >= 3 OR bool_and(precise AND at = billed_at) THEN 'copied_row'
                    WHEN 2 * count(*) FILTER (WHERE is_exact) > count(*) + coalesce(min(deleted), 0)
                     AND (count(DISTINCT (at, value)) >= 3 OR bool_or(at <> date_trunc('second', at))) THEN 'maybe_copied'
               END AS cause
          FROM originals
          LEFT JOIN others USING (refill)
         GROUP BY refill
        HAVING count(*) >= 3 AND max(billed_at) < min(copied_at)
           AND (min(copied_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    )
    UPDATE weir.row_differences d
       SET cause = r.cause, tenant_key = o.tenant_key, dimensions = o.dimensions
      FROM originals o JOIN refills r USING (refill)
     WHERE (d.pass, d.key, d.at) = (c.pass, o.key, o.at) AND r.cause IS NOT NULL AND NOT o.settled;
END
$function$;
