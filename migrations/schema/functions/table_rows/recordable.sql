-- Reports whether weir.usage takes a reading. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.recordable(r weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT r.value IS NOT NULL AND weir.measurable(r, lenient => false)
$function$;
