-- Returns the events that had been billed already when they were last inserted, and how much of that earlier bill still
-- stands. It needs no price: a row that was inserted for 200, deleted, and inserted for 200 has a surplus of 200.
CREATE OR REPLACE FUNCTION weir.reinserted_rows(m weir.followed_meters, since timestamp with time zone)
 RETURNS TABLE(key text, at timestamp with time zone, surplus numeric)
 LANGUAGE sql
 STABLE
AS $function$
WITH shares AS NOT MATERIALIZED (
    SELECT *, xmin AS written_by FROM weir.row_shares WHERE meter = m.meter AND row_at >= since AND starts_with(key, m.source || ':')
), last_inserts AS (
    SELECT DISTINCT ON (key, row_at) key, row_at, noted_at, written_by
      FROM shares
     WHERE inserted AND value > 0
     ORDER BY key, row_at, noted_at DESC
)
SELECT key, row_at, sum(s.value)
  FROM shares s
  JOIN last_inserts i USING (key, row_at)
 -- If a trigger of the application's updates a new row, weir sees that before the INSERT.
 WHERE s.noted_at < i.noted_at AND (s.inserted OR s.written_by <> i.written_by)
    OR s.value < 0 -- what has been taken back
 GROUP BY key, row_at
HAVING sum(s.value) > 0
$function$;
