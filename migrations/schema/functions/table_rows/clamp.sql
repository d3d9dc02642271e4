-- Returns the number between a and b that is nearest to x. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.clamp(x numeric, a numeric, b numeric)
 RETURNS numeric
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT least(greatest(x, least(a, b)), greatest(a, b))
$function$;
