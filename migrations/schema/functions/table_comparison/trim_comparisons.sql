-- Removes what the comparison no longer needs. The triggers write notes even while it is turned off.
CREATE OR REPLACE FUNCTION weir.trim_comparisons()
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DELETE FROM weir.row_notes WHERE note = 'changed' AND noted_at < now() - interval '7 days';
DELETE FROM weir.row_notes n
 WHERE note IN ('unpriced', 'priced', 'moving', 'decided', 'level', 'ahead', 'settled', 'rescaled')
   AND noted_at < now() - interval '91 days' AND (row_at > now() - interval '91 days') IS NOT TRUE
   AND NOT (note IN ('moving', 'decided', 'level') -- a row may run for years
            AND meter IN (SELECT meter FROM weir.followed_meters WHERE mapping ->> 'kind' = 'span'));
DELETE FROM weir.deleted_rows WHERE least(at, deleted_at) < now() - interval '36 days' AND deleted_at < now() - interval '7 days';
DELETE FROM weir.repeated_usage t
 USING weir.comparisons c
 WHERE (t.source, t.meter) = (c.source, c.meter) AND taken_at < now() - interval '91 days';
SELECT weir.end_comparison(pass, 'interrupted')
  FROM (SELECT pass FROM weir.comparisons WHERE busy_until < now() FOR UPDATE SKIP LOCKED) abandoned;
DELETE FROM weir.comparisons c
 WHERE pass IS NULL AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters)
   AND NOT EXISTS (SELECT FROM weir.repeated_usage t WHERE (t.source, t.meter) = (c.source, c.meter));
SELECT weir.forget_deleted_counters();
$function$;
