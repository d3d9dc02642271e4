-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.outbox ADD COLUMN IF NOT EXISTS due_at timestamp with time zone;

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
REVOKE ALL ON ROUTINE weir.oldest_due_row(text,timestamp with time zone) FROM PUBLIC;

-- Returns SQL for the time at which a row of an outbox table became due, as far as the row itself tells: the latest of
-- its time_column and the times that pending names. Those in the future, such as an expiry, don't count.
CREATE OR REPLACE FUNCTION weir.row_time_sql(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN (SELECT coalesce('greatest(' || string_agg(past, ', ' ORDER BY attnum) || ')', 'NULL::timestamptz')
              FROM pg_attribute, format('CASE WHEN %1$I <= clock_timestamp() THEN %1$I::timestamptz END', attname) past
             WHERE attrelid = to_regclass(entry.relation)
               AND attnum > 0
               AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
               AND (attname = entry.time_column OR weir.mentions(entry.settings ->> 'pending', attname)));
END
$function$;
REVOKE ALL ON ROUTINE weir.row_time_sql(weir.outbox_tables) FROM PUBLIC;
-- +goose StatementEnd
