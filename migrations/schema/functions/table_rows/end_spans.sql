-- Ends the rows of a followed table that have a start and an end, except those that are left. No meter stands for all.
CREATE OR REPLACE FUNCTION weir.end_spans(source text, meter_name text, left_keys text[])
 RETURNS void
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT weir.record_span(weir.stored_reading(seen), clock_timestamp(), 'deleted')
  FROM weir.spans
 WHERE starts_with(key, source || ':') AND meter = coalesce(meter_name, meter)
   AND NOT EXISTS (SELECT FROM unnest(left_keys) k WHERE k = key)
$function$;
