-- Reports whether after_move may have a query, or a function other than a built-in one without arguments, such as now().
CREATE OR REPLACE FUNCTION weir.mark_calls_code(entry weir.outbox_tables)
 RETURNS boolean
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN (entry.settings ->> 'set' ~ '[.]|[(][^)]') IS TRUE;
END
$function$;
