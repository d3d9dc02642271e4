-- Whether a tenant has counted usage, a customer or an edge. It looks the sources up one by one, also detached ones, since
-- the index of the windows begins with them.
CREATE OR REPLACE FUNCTION weir.knows_tenant(tenant text)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN EXISTS (WITH RECURSIVE sources (source) AS (
                       SELECT min(source) FROM weir.windows
                        UNION ALL
                       SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source)
                         FROM sources s
                        WHERE s.source IS NOT NULL
                   )
                   SELECT FROM sources s,
                          LATERAL (SELECT FROM weir.windows w WHERE w.source = s.source AND w.tenant_key = tenant LIMIT 1) w)
        OR EXISTS (SELECT FROM weir.customers WHERE tenant_key = tenant)
        OR EXISTS (SELECT FROM weir.edges WHERE tenant_key = tenant)
        OR EXISTS (SELECT FROM weir.strays WHERE tenant_key = tenant);
END
$function$;
