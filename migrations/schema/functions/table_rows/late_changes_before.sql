-- Returns the time before which a changed row is late. Its change then waits until a relay can tell it from a backfill.
-- A few changes don't wait in a transaction whose backdated rows weir.record_new_rows has just let pass.
CREATE OR REPLACE FUNCTION weir.late_changes_before(moment timestamp with time zone, changes integer)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
SELECT CASE WHEN changes <= 20 AND current_setting('weir.backdated', true) = 'true' THEN '-infinity'
            ELSE moment - interval '24 hours' END
$function$;
