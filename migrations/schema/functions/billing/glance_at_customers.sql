-- Counts the rows of usage.customers_query, and digests those that have a customer. That costs about one plain scan,
-- while weir.query_customers() stores all rows before it returns any. NULL: there is no such query.
CREATE OR REPLACE FUNCTION weir.glance_at_customers(OUT glance text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
AS $function$
BEGIN
    EXECUTE coalesce((
        SELECT 'SELECT (count(*), sum(hashtextextended(q::text, 0)) FILTER (WHERE customer IS NOT NULL)) FROM ('
               || completed || ') q (tenant_key, customer)'
          FROM weir.customers_query), 'SELECT NULL') INTO glance;
END
$function$;
