-- Adds up the events that earlier settings have billed at another amount than today's give them. Those amounts stay
-- billed, since new settings usually mean a new price. But they may also correct a mistake, so a person is told.
--
-- For example, a column of dollars becomes one of cents on Monday, and the settings divide it by 100 from Tuesday on.
-- Sunday's row of $2 agrees with its bill. Monday's row of $3 was billed as 300, so this returns 1 row, 300 and 3.
CREATE OR REPLACE FUNCTION weir.find_earlier_bills(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF m.mapping ->> 'kind' = 'span' OR (m.remapped_at > c.rows_from) IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    -- If a quantity has moved to another column, today's settings say nothing about the older rows.
    IF (m.columns @> (m.earlier -> 'columns')) IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    RETURN (
        WITH todays AS (
            SELECT key, at, min(value) AS value
              FROM weir.compared_rows
             WHERE pass = c.pass AND at >= c.rows_from AND at < m.remapped_at AND excluded IS NOT TRUE AND abs(value) < 1e29
             GROUP BY key, at
        ), bills AS (
            SELECT key, at, sum(value) AS billed
              FROM weir.usage
             WHERE meter = m.meter AND at >= c.rows_from AND at < m.remapped_at AND starts_with(key, m.source || ':')
             GROUP BY key, at
        ), known AS ( -- rows that differ on purpose, or are already listed as unbilled
            SELECT key FROM weir.row_notes WHERE meter = m.meter AND note IN ('moving', 'decided')
             UNION ALL
            SELECT usage ->> 'key' FROM weir.waiting_usage WHERE (source, meter) = (m.source, m.meter)
        )
        SELECT jsonb_build_object('rows', count(*), 'billed', trim_scale(sum(billed))::text,
                                  'value', trim_scale(round(sum(value), 9))::text, 'from', min(at), 'to', max(at))
          FROM todays t
          JOIN bills USING (key, at)
         WHERE billed <> 0 AND abs(billed - value) > abs(billed) * 1e-5 -- less is rounding
           AND NOT EXISTS (SELECT FROM known k WHERE k.key = t.key)
        HAVING count(*) > 0);
END
$function$;
