-- Describes the empty rows of a pass if their share has risen and stays up, as when one of several services renames a
-- key. Otherwise it returns NULL. recent_share is that of the last day.
--
-- The rise began where the empty rows so far lag furthest behind the average. It counts in two cases:
--
--   - The new empty rows hold a number in a column or under a key where the others have none.
--   - They are NULL, and have been for over a day, which rules out most outages and queued jobs.
--
-- A weekend isn't such a rise: its empty rows are a larger share, but no more in number. Nor is a new kind of row that
-- another meter bills, such as images beside tokens.
CREATE OR REPLACE FUNCTION weir.find_emptier_rows(m weir.followed_meters, c weir.comparisons, recent_share double precision)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    least_rise   constant float8 := 0.08;
    a_day_ago    timestamptz := c.began_at - interval '26 hours';
    n            record;
    before_share float8;
    after_share  float8;
    extra_rows   float8; -- that are empty beyond the share before
    deviations   float8; -- how many standard deviations the share has risen: the first 25 rows may lack failures by chance
    has_moved    boolean;
    has_lasted   boolean;
BEGIN
    WITH rows AS MATERIALIZED (
        SELECT * FROM weir.rows_with_quantities(m, c)
    ), usual AS (
        SELECT bit_or(filled) AS filled, bit_or(number_keys) AS number_keys FROM rows WHERE NOT empty
    ), turn AS (
        SELECT at
          FROM (SELECT at, sum(empty::int - (SELECT avg(empty::int)::float8 FROM rows)) OVER (ORDER BY at) AS lead FROM rows) summed
         ORDER BY lead, at
         LIMIT 1
    ), placed AS (
        SELECT *, at > (TABLE turn) AS after,
               empty AND (filled & ~(SELECT filled FROM usual) <> 0 OR number_keys & ~(SELECT number_keys FROM usual) <> 0) AS elsewhere
          FROM rows
    )
    SELECT count(*) FILTER (WHERE NOT after) AS before, count(*) FILTER (WHERE NOT after AND empty) AS before_empty,
           count(*) FILTER (WHERE after) AS after, count(*) FILTER (WHERE after AND empty) AS after_empty,
           greatest(1, extract(epoch FROM (TABLE turn) - min(at)) / 86400) AS days_before,
           greatest(1, extract(epoch FROM max(at) - (TABLE turn)) / 86400) AS days_after,
           count(*) FILTER (WHERE elsewhere AND NOT after) AS before_elsewhere,
           count(*) FILTER (WHERE elsewhere AND after) AS after_elsewhere,
           count(*) FILTER (WHERE after AND at < a_day_ago) AS old,
           count(*) FILTER (WHERE after AND at < a_day_ago AND empty AND value IS NULL) AS old_nulls,
           percentile_disc('{0.25,0.75}'::float8[]) WITHIN GROUP (ORDER BY at) FILTER (WHERE after AND empty) AS quartiles,
           min(at) FILTER (WHERE after AND empty) AS since,
           coalesce(max(key) FILTER (WHERE after AND elsewhere), max(key) FILTER (WHERE after AND empty)) AS key
      INTO n
      FROM placed;
    IF n.before < 20 OR n.after_empty < 20 THEN
        RETURN NULL;
    END IF;

    before_share := n.before_empty::float8 / n.before;
    after_share := n.after_empty::float8 / n.after;
    IF least(after_share, recent_share) < greatest(before_share + least_rise, 2 * before_share) THEN
        RETURN NULL;
    ELSIF n.after_empty / n.days_after < 1.5 * n.before_empty / n.days_before THEN
        RETURN NULL;
    END IF;

    extra_rows := (after_share - before_share) * n.after;
    deviations := (after_share - before_share)
                  / sqrt((n.before_empty + n.after_empty)::float8 / (n.before + n.after) * (1.0 / n.before + 1.0 / n.after));
    has_moved := n.after_elsewhere > extra_rows / 2 AND n.after_elsewhere > 20 * n.before_elsewhere AND deviations >= 3
                 AND (recent_share >= 0.25 OR n.quartiles[2] - n.quartiles[1] > interval '90 min');
    has_lasted := n.old_nulls >= 10 AND n.old_nulls >= (before_share + least_rise) * n.old AND deviations >= 4.5;
    IF NOT (has_moved OR has_lasted) THEN
        RETURN NULL;
    END IF;

    PERFORM
       FROM weir.rows_with_quantities(m, c) r
       JOIN (SELECT DISTINCT meter, key
               FROM weir.usage
              WHERE at >= n.since AND meter IN (SELECT meter FROM weir.followed_meters WHERE source = m.source AND meter <> m.meter)
            ) other USING (key)
      GROUP BY other.meter
     HAVING count(*) FILTER (WHERE empty) > extra_rows / 2 AND count(*) FILTER (WHERE NOT empty) < (n.after - n.after_empty) / 10.0;
    IF FOUND THEN
        RETURN NULL;
    END IF;
    RETURN jsonb_build_object('rows', n.after_empty, 'since', n.since, 'key', n.key, 'share', after_share, 'usual_share', before_share);
END
$function$;
