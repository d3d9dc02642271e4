-- Runs usage.customers_query. Postgres knows of no dependency, so the application's migrations can change its tables.
CREATE OR REPLACE FUNCTION weir.query_customers()
 RETURNS TABLE(tenant_key text, customer text, paying boolean, meters text[], exporter text, name text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER ROWS 100000
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
AS $function$
DECLARE
    query text := (SELECT completed FROM weir.customers_query);
BEGIN
    IF query IS NOT NULL THEN
        RETURN QUERY EXECUTE query;
    ELSE -- no rows would mean that all tenants are gone
        RAISE EXCEPTION 'this database lacks usage.customers_query: run weir migrate up';
    END IF;
END
$function$;
