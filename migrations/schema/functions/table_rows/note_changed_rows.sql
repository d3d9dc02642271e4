-- Notes some of the events from before billing began that have changed, before weir.review_rows forgets them.
-- If the same ones change again and again, they may be counters.
CREATE OR REPLACE FUNCTION weir.note_changed_rows()
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- or two relays would note one change twice
    WITH today AS (
        SELECT meter, key FROM weir.row_notes WHERE note = 'changed' AND noted_at > now() - interval '24 hours'
    )
    INSERT INTO weir.row_notes (meter, key, note)
    SELECT meter, key, 'changed'
      FROM (SELECT meter, key FROM weir.spans WHERE seen ->> 'until' = '-infinity' COLLATE "C" LIMIT 20) changed
     WHERE (meter, key) NOT IN (SELECT meter, key FROM today GROUP BY meter, key HAVING count(*) >= 3)
       AND (SELECT count(*) FROM today) < 1000;
END
$function$;
