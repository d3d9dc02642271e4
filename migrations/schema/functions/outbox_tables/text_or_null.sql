-- Computes an expression for a row of a table, or returns NULL if the row's data makes that fail.
CREATE OR REPLACE FUNCTION weir.text_or_null(expression text, source anyelement)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    value text;
BEGIN
    EXECUTE format('SELECT %s FROM (SELECT ($1).*) %I', expression, (parse_ident(pg_typeof(source)::text))[2])
       INTO value USING source;
    RETURN value;
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    RETURN NULL;
END
$function$;
