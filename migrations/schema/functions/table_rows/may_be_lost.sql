-- Reports whether new usage may be that of a row in a partition that was lost. All of today's rows may have a round time,
-- and retention drops a partition each night. So those count only for a while, which keeps the table from being read all day.
-- Once a row is an hour old, weir.record_new_rows knows it by its key.
CREATE OR REPLACE FUNCTION weir.may_be_lost(row_at timestamp with time zone, inserted_at timestamp with time zone, lost_at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT row_at <= lost_at AND (row_at <> date_trunc('minute', row_at) OR inserted_at < lost_at + '15 min'
                              OR inserted_at - row_at NOT BETWEEN '1 hour' AND '1 day')
$function$;
