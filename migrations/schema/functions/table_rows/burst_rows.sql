-- Returns the late rows that belong to a table's burst, which lasts while they and those held since a time are 100.
-- It has the tenants with 100 rows, and those that share a statement. If 100 rows beyond the largest tenant's came tenant
-- by tenant, a migration may be going through all of them, and nothing tells its rows from others.
CREATE OR REPLACE FUNCTION weir.burst_rows(name text, since timestamp with time zone)
 RETURNS bigint[]
 LANGUAGE sql
 STABLE
AS $function$
WITH recent AS (
    SELECT id, reason, meter, tenant, min(tenant) OVER (PARTITION BY noted_at) < max(tenant) OVER (PARTITION BY noted_at) AS shared
      FROM weir.waiting_usage, concat(usage ->> 'tenant_key') tenant
     WHERE source = name AND (reason = 'late' OR reason IN ('old', 'lowered') AND noted_at > since AND NOT usage @> '{"cause": "rescaled"}')
), counted AS (
    SELECT *, count(*) FILTER (WHERE NOT shared) OVER (PARTITION BY meter, tenant) AS of_tenant,
           count(*) FILTER (WHERE NOT shared) OVER (PARTITION BY meter) AS unshared, count(*) OVER (PARTITION BY meter) AS total
      FROM recent
)
SELECT array_agg(id)
  FROM (SELECT id, reason, max(total) OVER () >= 100 AND (bool_or(shared OR of_tenant >= 100) OVER (PARTITION BY tenant)
                                                          OR max(unshared) OVER () - max(of_tenant) OVER () >= 100) AS belongs
          FROM counted) c
 WHERE belongs AND reason = 'late'
$function$;
