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
