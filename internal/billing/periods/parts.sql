-- Divides the tenants of the lane $1 that have a customer or a learnt edge into parts, and digests what edges.sql and
-- subscribed.sql go by. It returns each part's number, digest and size, and its tenants unless $2 has that digest.
-- $3 stands for the settings, and $4 lets a tenant be its own customer. $5 and $6 are $3 and $4 of subscribed.sql,
-- and $7 is $3 of edges.sql.
--
-- Each digest also changes once a day, at its own time, for what only the windows or the passing time can change.
-- The hash of a record is linear, so sums need a second one.
WITH facts (tenant_key, customer, hash) AS MATERIALIZED (
    SELECT tenant_key, customer COLLATE "C", hash_record_extended(c, 0)
      FROM (SELECT * FROM weir.customers WHERE hashtext(customer) IS NOT NULL OFFSET 0) c
     WHERE exporter = $1
     UNION ALL
    SELECT tenant_key, customer COLLATE "C", hash_record_extended(y, (noted_at <= CASE
           WHEN $5::timestamptz <> date_trunc('second', $6::timestamptz) THEN $5 ELSE $6 END)::int)
      FROM (SELECT * FROM weir.payers WHERE hashtext(customer) IS NOT NULL OFFSET 0) y
     WHERE exporter = $1
     UNION ALL
    SELECT CASE WHEN $4 THEN customer END, customer,
           hash_record_extended(p, (ends <= now())::int + (ends <= coalesce($5, now()))::int)
      FROM weir.periods p
     WHERE exporter = $1 AND ($7::text[] IS NULL OR customer IN (SELECT unnest($7::text[]) COLLATE "C"))
), tenants AS (
    SELECT tenant_key, hashtext(tenant_key) & 255 AS part, sum(hash) AS hash
      FROM (SELECT tenant_key, sum(sum(hashint8extended(hash, 0))) OVER (PARTITION BY customer) AS hash
              FROM facts
             GROUP BY customer, tenant_key
             UNION ALL
            SELECT tenant_key, 0 FROM weir.edges WHERE learnt IS NOT NULL AND at > now() - interval '35 days') t
     WHERE tenant_key IS NOT NULL
     GROUP BY 1
), parts AS (
    SELECT part, array_agg(tenant_key) AS tenants, hashtextextended(concat_ws(' ', $3::text, sum(hash), sum(e.edges),
           floor(extract(epoch FROM now()) / 86400 + part / 256.0),
           sum((SELECT hashtext(tenant_key) FROM weir.customers -- it is no longer its own customer
                 WHERE $4 AND (tenant_key, exporter) = (t.tenant_key, $1)))), 0) AS digest
      FROM tenants t, LATERAL (
           SELECT sum(hashint8extended(hash_record_extended(e, 0), 0)) AS edges
             FROM weir.edges e
            WHERE e.tenant_key = t.tenant_key AND e.at > now() - interval '35 days') e
     GROUP BY 1
)
SELECT part, digest, cardinality(tenants),
       CASE WHEN digest::text IS DISTINCT FROM $2::text::jsonb ->> part::text THEN tenants END
  FROM parts
 ORDER BY part
