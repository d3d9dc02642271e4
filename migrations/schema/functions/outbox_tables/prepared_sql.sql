-- Returns PL/pgSQL that runs a statement with the parameters $1 to $N, and puts its row into a target. Postgres keeps the
-- plan, unless the statement has a text such as 'now', which becomes a time when it is parsed.
CREATE OR REPLACE FUNCTION weir.prepared_sql(statement text, parameters integer, target text)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT CASE WHEN statement ~* $$['$][[:space:]]*(now|today|tomorrow|yesterday)$$
            THEN format('EXECUTE %L INTO %s USING %s', statement, target,
                        (SELECT string_agg('$' || n, ', ') FROM generate_series(1, parameters) n))
            ELSE format('%s INTO %s', statement, target) END
$function$;
