-- Describes the newest rows of a pass if all or most have stopped getting a quantity, as when the application writes it
-- into another column. Otherwise it returns NULL.
--
-- Failed streams leave some rows empty, and most rows are empty for a meter that is rarely used. So only a change counts.
--
-- Queued jobs and a burst of cache hits are such a change too. So it must last for hours, unless the empty rows fill
-- a column that the others don't.
CREATE OR REPLACE FUNCTION weir.find_stopped(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    delay   interval; -- how long a row may take to get its quantity
    n       record;
    usual   float8;   -- the share of empty rows before the run
    stopped boolean;
    lasts   boolean;
BEGIN
    SELECT coalesce(avg(inserted_at - at), '0') INTO delay
      FROM (SELECT * FROM weir.usage WHERE meter = m.meter AND inserted_at - at BETWEEN '0' AND '1 hour' LIMIT 1000) sample;

    WITH counted AS (
        SELECT *
          FROM weir.rows_with_quantities(m, c)
         WHERE NOT empty OR at <= c.began_at - 2 * delay AND (at < m.remapped_at) IS NOT TRUE
    ), placed AS ( -- the run is the empty rows after the last filled one
        SELECT *, at > (SELECT coalesce(max(at), '-infinity') FROM counted WHERE NOT empty) AS in_run,
               at > (SELECT max(at) - interval '24 hours' FROM counted) AS in_last_day
          FROM counted
    )
    SELECT count(*) AS rows, count(*) FILTER (WHERE empty) AS empty,
           count(*) FILTER (WHERE in_run) AS run, min(at) FILTER (WHERE in_run) AS run_from, max(at) AS newest,
           min(key) FILTER (WHERE in_run) AS run_key,
           count(*) FILTER (WHERE in_last_day) AS day, count(*) FILTER (WHERE in_last_day AND empty) AS day_empty,
           min(at) FILTER (WHERE in_last_day AND empty) AS day_from, min(key) FILTER (WHERE in_last_day AND empty) AS day_key,
           count(*) FILTER (WHERE in_run AND value IS NULL AND at < c.began_at - interval '3 hours') AS overdue,
           percentile_disc('{0.25,0.75}'::float8[]) WITHIN GROUP (ORDER BY at) FILTER (WHERE in_last_day AND empty) AS day_quartiles,
           bit_or(filled) FILTER (WHERE in_last_day AND empty) & ~bit_or(filled) FILTER (WHERE NOT empty) <> 0 AS other_column
      INTO n
      FROM placed;

    usual := (n.empty - n.run + 0.5) / (n.rows - n.run + 1);
    IF n.run = n.rows THEN -- there is no filled row to go by
        stopped := n.run > 0 AND c.result ->> 'stopped' IS NOT NULL
                OR n.run >= 20 AND n.run_from < c.began_at - interval '1 hour'
                   AND (SELECT count(*) FROM weir.followed_meters WHERE source = m.source) = 1;
    ELSE -- If one stream in five fails, four in a row do so in under 1 of 200 cases. A short outage doesn't count either.
        lasts := n.overdue >= 3 OR n.newest - n.run_from > interval '3 hours';
        stopped := (lasts OR n.other_column) AND n.run >= 3 AND usual < 0.5 AND n.run * ln(usual) < ln(0.005)
               AND (2 * n.run >= n.day OR n.run >= 20 AND n.newest - n.run_from > interval '3 hours');
    END IF;
    IF stopped THEN
        RETURN jsonb_build_object('rows', n.run, 'since', n.run_from, 'key', n.run_key, 'share', 1,
                                  'usual_share', CASE WHEN n.run < n.rows THEN usual ELSE 0 END);
    END IF;

    -- Some writers still fill the column: half of the last day is empty, after under a fifth before.
    lasts := n.day_quartiles[2] - n.day_quartiles[1] > interval '90 min';
    IF (lasts OR n.other_column) AND n.day_empty >= 20 AND 2 * n.day_empty >= n.day
       AND n.rows - n.day >= 20 AND 5 * (n.empty - n.day_empty) < n.rows - n.day THEN
        RETURN jsonb_build_object('rows', n.day_empty, 'since', n.day_from, 'key', n.day_key,
                                  'share', n.day_empty::float8 / n.day,
                                  'usual_share', (n.empty - n.day_empty)::float8 / (n.rows - n.day));
    END IF;
    RETURN NULL;
END
$function$;
