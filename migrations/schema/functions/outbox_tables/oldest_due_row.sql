-- Returns since when the next rows of an outbox table have been due, or NULL if none is pending. emptied is when a move
-- last left no row that it could take. Whatever a row's own times say, it wasn't due before that, unless it is held.
-- If the table can't be read, rows may have waited ever since.
CREATE OR REPLACE FUNCTION weir.oldest_due_row(subscription text, emptied timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
AS $function$
DECLARE
    entry  weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    oldest timestamptz;
BEGIN
    IF entry.name IS NULL THEN
        RETURN NULL;
    END IF;
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    EXECUTE format(E'SELECT min(greatest(weir_time, $1))
                       FROM (SELECT %s AS weir_time FROM %s WHERE (%s\n) ORDER BY %s\n LIMIT 100) next_rows',
                   weir.row_time_sql(entry), entry.relation, entry.settings ->> 'pending', entry.settings ->> 'order_by')
       INTO oldest USING emptied;
    RETURN oldest;
EXCEPTION WHEN OTHERS THEN
    RETURN emptied; -- weir.outbox_table_state reports the error
END
$function$;
