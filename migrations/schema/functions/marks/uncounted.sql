-- Returns the condition that a cursor hasn't passed a row, in a form that an index serves.
CREATE OR REPLACE FUNCTION weir.uncounted(mark name, counted pg_snapshot)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT format('(%1$I > ''0'' AND (%1$I >= %2$L OR %1$I = ANY (%3$L)))', mark, pg_snapshot_xmax(counted), ARRAY(SELECT pg_snapshot_xip(counted)))
$function$;
