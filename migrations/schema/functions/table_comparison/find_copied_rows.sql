-- Marks the vanished rows of a pass that were billed again under new keys, as when a table with triggers is refilled.
--
-- Two rows can have the same time, tenant and value by chance. So it takes at least three pairs, which make up most of
-- what one later transaction has billed, and whose time isn't just one day or second.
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
    WITH billed AS (
        SELECT key, at, u.tenant_key, sum(u.value) AS value, min(inserted_at) AS billed_at, count(*) AS entries, cause,
               count(*) OVER (PARTITION BY min(inserted_at)) AS billed_together
          FROM weir.usage u
          LEFT JOIN (SELECT * FROM weir.row_differences WHERE pass = c.pass) d USING (key, at)
         WHERE meter = m.meter AND at >= c.rows_from AND starts_with(key, m.source || ':')
         GROUP BY key, at, u.tenant_key, cause
    ), numbered AS (
        SELECT *, row_number() OVER (PARTITION BY at, tenant_key, value, cause ORDER BY billed_at DESC, key) AS place
          FROM billed
         WHERE value > 0 AND (cause = 'vanished' OR cause IS NULL AND entries = 1)
    ), pairs AS (
        SELECT original.key, at, twin.billed_at, twin.billed_together
          FROM numbered original
          JOIN numbered twin USING (at, tenant_key, value, place)
         WHERE original.cause = 'vanished' AND twin.cause IS NULL AND twin.billed_at > original.billed_at
    ), refills AS (
        SELECT billed_at
          FROM pairs
         GROUP BY billed_at, billed_together
        HAVING count(*) >= 3 AND 2 * count(*) > billed_together
           AND (count(DISTINCT at) >= 3 OR bool_or(at <> date_trunc('second', at)))
    )
    UPDATE weir.row_differences d
       SET cause = 'copied_row'
      FROM pairs p JOIN refills USING (billed_at)
     WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at) AND d.offered IS NULL;
END
$function$;
