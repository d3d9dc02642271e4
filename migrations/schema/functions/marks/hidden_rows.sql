-- The problem of weir.hindrance.
CREATE OR REPLACE FUNCTION weir.hidden_rows(view text, counted pg_snapshot)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT problem FROM weir.hindrance(view, counted)
$function$;
