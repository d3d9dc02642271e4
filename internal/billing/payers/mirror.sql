-- Follows the definition of said, which has the rows of the application's view. Compares the parts $2, or all if that
-- is NULL, and writes only what differs. A part with a tenant whose rows can't be used is unfinished.
, chosen AS MATERIALIZED (
    SELECT * FROM said WHERE $2::int[] IS NULL OR part = ANY ($2)
), judged AS MATERIALIZED (
    SELECT *, count(*) OVER (PARTITION BY tenant_key, exporter) = 1 AND (length(customer) <= 100) IS NOT FALSE
              AND octet_length(tenant_key || exporter) <= 2000 AS usable
      FROM (SELECT tenant_key, lane COLLATE "C" AS exporter, customer, paying, meters, left(min(name), 200) AS name
              FROM chosen, unnest(CASE WHEN exporter IS NULL THEN $1 ELSE ARRAY[exporter] END) lane
             GROUP BY 1, 2, 3, 4, 5) s
), changed AS MATERIALIZED (
    SELECT tenant_key, exporter, j.customer, j.paying, j.meters, j.name, j.usable
      FROM judged j
      FULL JOIN (SELECT * FROM weir.customers WHERE $2 IS NULL OR hashtext(tenant_key) & 255 = ANY ($2)) c
           USING (tenant_key, exporter)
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
SELECT (SELECT count(*) FROM chosen),
       (SELECT json_object_agg(part, CASE WHEN part IN (SELECT hashtext(tenant_key) & 255 FROM judged WHERE NOT usable)
                                          THEN '?' ELSE digest END)
          FROM (SELECT part, sum(hash)::text AS digest FROM chosen GROUP BY 1) d),
       (SELECT count(*) FROM changed WHERE usable IS NOT FALSE) = 50000,
       (SELECT coalesce(left(min(tenant_key), 255), '') FROM judged WHERE NOT usable)
