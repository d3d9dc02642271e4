-- Counts the first so many pending rows of an outbox table, or all if most is NULL, and finds their times.
CREATE OR REPLACE FUNCTION weir.count_pending(entry weir.outbox_tables, most bigint, OUT pending bigint, OUT oldest timestamp with time zone, OUT newest timestamp with time zone)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    -- Rows still move after the application has dropped this column.
    time_column constant name := (SELECT attname FROM pg_attribute WHERE attrelid = to_regclass(entry.relation) AND attname = entry.time_column);
BEGIN
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    EXECUTE format(E'SELECT count(*), min(at) FILTER (WHERE isfinite(at)), max(at) FILTER (WHERE isfinite(at))
                       FROM (SELECT %s::timestamptz FROM %s WHERE (%s\n) %s\n LIMIT $1) pending (at)',
                   coalesce(quote_ident(time_column), 'NULL'), entry.relation, entry.settings ->> 'pending',
                   CASE WHEN most IS NOT NULL THEN 'ORDER BY ' || (entry.settings ->> 'order_by') END)
       INTO pending, oldest, newest USING most;
END
$function$;
