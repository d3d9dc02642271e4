-- Calls weir.cover_differences, and returns what stays billed for the rows that were deleted. If vanished rows were billed
-- 300, and 100 of that covers a row that has only got a new key, that is 200.
CREATE OR REPLACE FUNCTION weir.cover_and_sum_deleted(m weir.followed_meters, c weir.comparisons)
 RETURNS numeric
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    vanished       numeric;
    lacking_before numeric;
    lacking_after  numeric;
BEGIN
    SELECT -sum(lacking) INTO vanished
      FROM weir.row_differences d
     WHERE pass = c.pass AND cause = 'vanished' AND at >= c.rows_from
       AND NOT EXISTS (SELECT FROM weir.usage u -- the pass hasn't read a row that was written meanwhile
                        WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot)
                          AND (u.meter, u.key) = (m.meter, d.key))
       AND NOT EXISTS (SELECT FROM weir.waiting_usage w -- that isn't billed yet
                        WHERE (w.source, w.meter, w.usage ->> 'key') = (m.source, m.meter, d.key) AND NOT w.usage ? 'compared');
    SELECT coalesce(sum(lacking), 0) INTO lacking_before FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished';
    PERFORM weir.cover_differences(c.pass);
    SELECT coalesce(sum(lacking), 0) INTO lacking_after FROM weir.row_differences WHERE pass = c.pass;
    RETURN vanished - (lacking_before - lacking_after);
END
$function$;
