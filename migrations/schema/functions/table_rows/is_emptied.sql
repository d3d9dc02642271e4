-- Reports whether a counter has fallen to almost 0, as it does in a reset.
CREATE OR REPLACE FUNCTION weir.is_emptied(old weir.reading, new weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (old.value > 0 AND coalesce(new.value, 0) BETWEEN 0 AND old.value / 100) IS TRUE
$function$;
