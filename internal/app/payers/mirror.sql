-- Follows the definition of said, which has the rows of the application's view. Writes only what differs, and returns
-- a tenant whose rows can't be used, or NULL.
, judged AS MATERIALIZED (
    SELECT *, count(*) OVER (PARTITION BY tenant_key, exporter) = 1 AND (length(customer) <= 100) IS NOT FALSE
              AND octet_length(tenant_key || exporter) <= 2000 AS usable
      FROM (SELECT tenant_key, exporter, customer, paying, meters, min(name) AS name
              FROM said WHERE tenant_key IS NOT NULL GROUP BY 1, 2, 3, 4, 5) s
), changed AS MATERIALIZED (
    SELECT tenant_key, exporter, j.customer, j.paying, j.meters, j.name, j.usable
      FROM judged j
      FULL JOIN weir.customers c USING (tenant_key, exporter)
     WHERE CASE WHEN j.usable IS NULL THEN c.mirrored
                WHEN c.mirrored THEN (c.customer, c.paying, c.meters, c.tenant_name)
                    IS DISTINCT FROM (j.customer, j.paying, j.meters, j.name)
                ELSE c.customer IS NULL OR c.customer = j.customer END
     ORDER BY j.usable IS FALSE, j.customer IS NULL
     LIMIT 50000 -- a large first copy takes several rounds, and payers come first
), removed AS (
    DELETE FROM weir.customers c
     USING changed g
     WHERE (c.tenant_key, c.exporter) = (g.tenant_key, g.exporter) AND g.usable IS NULL
), written AS (
    INSERT INTO weir.customers (tenant_key, exporter, customer, paying, meters, tenant_name, mirrored)
    SELECT tenant_key, exporter, customer, paying, meters, name, true FROM changed WHERE usable
        ON CONFLICT (tenant_key, exporter) DO UPDATE
       SET customer = excluded.customer, paying = excluded.paying, meters = excluded.meters,
           tenant_name = excluded.tenant_name, mirrored = true
)
SELECT left(min(tenant_key), 255) FROM judged WHERE NOT usable
