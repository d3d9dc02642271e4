-- Derives the learnt edges of the tenants $4 from weir.periods, for the lane $1. $2 lists its meters: their name, the
-- provider's id, whether they are billed by the period, and whether a tenant needs a row in weir.customers. $3 has the
-- customers that matter to this database, or is NULL for all. It returns the tenants whose edges have changed.
--
-- Removing an edge joins two periods, and takes back what the second has billed. So one that has passed stays, unless
-- a subscription disproves it, or its customer had left the tenant by then.
WITH meters AS MATERIALIZED (
    SELECT *, name IN (SELECT meter FROM weir.meters WHERE aggregate IN ('last', 'max', 'unique')) AS level
      FROM jsonb_to_recordset($2::text::jsonb) AS m (name text, id text, periodic bool, needs_customer bool)
), named AS MATERIALIZED ( -- A former customer's periods hold while the tenant has no other, or if they were over by then.
    SELECT t.tenant_key COLLATE "C", n.*
      FROM unnest($4::text[]) t (tenant_key), LATERAL (
           SELECT CASE count(*) WHEN 0 THEN t.tenant_key ELSE min(customer) END COLLATE "C" AS customer,
                  count(*) = 0 AS itself, timestamptz 'infinity' AS until, NULL AS succeeded
             FROM weir.customers
            WHERE (tenant_key, exporter) = (t.tenant_key, $1)
            UNION ALL
           SELECT y.customer COLLATE "C", false, n.*
             FROM weir.payers y, LATERAL (
                  SELECT min(noted_at) AS until, min(noted_at) FILTER (WHERE customer <> y.customer) FROM weir.payers
                   WHERE (tenant_key, exporter) = (y.tenant_key, $1) AND noted_at > y.noted_at) n
            WHERE (y.tenant_key, y.exporter) = (t.tenant_key, $1) AND n.until IS NOT NULL
           OFFSET 0) n
     WHERE $3::text[] IS NULL OR n.customer IN (SELECT unnest($3::text[]) COLLATE "C")
), spans AS MATERIALIZED (
    SELECT *, ends < max(ends) OVER period AS replaced,
           max(ends) OVER (period ORDER BY begins ROWS UNBOUNDED PRECEDING EXCLUDE CURRENT ROW) AS reached
      FROM (SELECT DISTINCT t.tenant_key, m.name AS meter, m.periodic, m.level, p.customer, p.subscription, p.item, p.added,
                   p.begins, p.ends, p.renews, p.repriced, p.flexible, p.fate
              FROM named t, LATERAL (SELECT * FROM weir.periods p WHERE p.customer = t.customer OFFSET 0) p, meters m
             WHERE p.exporter = $1 AND p.ends > now() - interval '35 days' AND m.id = p.meter
               AND p.begins < t.until AND (p.ends <= t.succeeded) IS NOT FALSE AND NOT (t.itself AND m.needs_customer)) s
    WINDOW period AS (PARTITION BY tenant_key, meter, subscription, coalesce(renews, ends))
), known AS MATERIALIZED (
    SELECT e.tenant_key, l.key AS meter, e.at, e.kind, coalesce(e.kinds ->> l.key, e.kind) AS effect, l.value AS customer
      FROM (SELECT * FROM weir.edges WHERE tenant_key = ANY ($4) AND at > now() - interval '35 days'
             UNION ALL
            SELECT e.*
              FROM (SELECT DISTINCT tenant_key, begins FROM spans WHERE begins <= now() - interval '35 days') s,
                   LATERAL (SELECT * FROM weir.edges e WHERE (e.tenant_key, e.at) = (s.tenant_key, s.begins) LIMIT 1) e) e,
           jsonb_each_text(e.learnt) l
), bounds AS MATERIALIZED (
    SELECT s.tenant_key, s.meter, b.at, s.customer, s.periodic, bool_or(s.level) AS level, bool_or(b.drops) AS drops,
           max(s.ends) <= now() AS past,
           CASE WHEN bool_or(b.continues AND s.flexible) THEN 'price' ELSE 'period' END AS kind
      FROM spans s
     CROSS JOIN LATERAL ( -- No line bills the time between a removed item and its successor.
           VALUES (s.begins, s.repriced OR s.reached <= s.begins, s.reached < s.begins),
                  (s.ends, s.replaced, s.replaced AND s.fate = 'dropped')) b (at, continues, drops)
     WHERE NOT EXISTS (SELECT FROM spans o -- A period has one maximum, so the oldest of several items decides.
                        WHERE (s.periodic OR s.level AND o.subscription = s.subscription)
                          AND (o.tenant_key, o.meter) = (s.tenant_key, s.meter) AND (o.added, o.item) < (s.added, s.item)
                          AND o.begins < b.at AND b.at < o.ends)
     GROUP BY 1, 2, 3, 4, 5
), wanted AS MATERIALIZED (
    SELECT b.tenant_key, b.meter, b.at, b.kind,
           CASE WHEN NOT b.level THEN NULL
                WHEN b.drops THEN 'dropped'
                ELSE coalesce(nullif(k.effect, 'period'), b.kind) END AS effect, -- weir.periods forgets the earlier price
           coalesce(CASE WHEN b.past THEN k.customer END, b.customer) AS customer, -- a later one may have the same bounds
           b.periodic
      FROM bounds b
      LEFT JOIN known k USING (tenant_key, meter, at)
     WHERE k.at IS NOT NULL
           -- A person has announced this edge, a few seconds off.
        OR NOT EXISTS (SELECT FROM weir.edges e
                        WHERE e.tenant_key = b.tenant_key AND e.at BETWEEN b.at - interval '1 minute' AND b.at + interval '1 minute'
                          AND e.learnt IS NULL AND (b.meter = ANY (e.meters)) IS NOT FALSE
                       OFFSET 0)
           -- The tenant still had another customer.
       AND NOT EXISTS (SELECT FROM weir.windows w, weir.address(w) a
                        WHERE b.periodic AND (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate IN ('max', 'unique') AND w.last_at >= b.at
                          AND a.address ->> 'customer' <> b.customer
                       OFFSET 0)
), unwanted AS MATERIALIZED ( -- and not disproved by the tenant's subscriptions
    SELECT *
      FROM known k
     WHERE NOT EXISTS (SELECT FROM wanted w WHERE (w.tenant_key, w.meter, w.at) = (k.tenant_key, k.meter, k.at))
       AND NOT EXISTS (SELECT FROM spans s WHERE (s.tenant_key, s.meter, s.customer) = (k.tenant_key, k.meter, k.customer) AND s.begins < k.at AND k.at < s.ends)
), kept AS (
    SELECT k.*, coalesce(m.periodic, true) AS periodic
      FROM unwanted k
      LEFT JOIN meters m ON m.name = k.meter
     WHERE (m.name IS NULL -- another lane's
            OR k.at <= now()
           AND NOT EXISTS (SELECT FROM weir.periods p -- A customer who has left disproves it too, unless that would take something back.
                            WHERE NOT m.periodic AND (p.customer, p.meter, p.exporter) = (k.customer, m.id, $1) AND p.begins < k.at AND k.at < p.ends
                           OFFSET 0)
           AND (k.at < now() - interval '1 day'
                OR k.customer = coalesce((SELECT c.customer FROM weir.customers c WHERE c.tenant_key = k.tenant_key AND c.exporter = $1), k.tenant_key COLLATE "default")
                OR EXISTS (SELECT FROM weir.windows w, weir.address(w) a
                            WHERE (w.tenant_key, w.meter) = (k.tenant_key, k.meter) AND w.aggregate IN ('max', 'unique') AND w.last_at >= k.at
                              AND a.address ->> 'customer' = k.customer
                           OFFSET 0)
                OR NOT m.periodic
               AND EXISTS (SELECT FROM weir.windows w, weir.address(w) a
                            WHERE w.source = ANY (ARRAY(SELECT source FROM weir.cursors)) AND (w.tenant_key, w.meter) = (k.tenant_key, k.meter)
                              AND w.from_at > k.at - interval '1 hour' AND w.last_at >= k.at AND a.address ->> 'customer' = k.customer
                           OFFSET 0)))

-- A tenant has one edge for a second. A level or peak for which it has another effect than its kind is listed in kinds.
), edges AS MATERIALIZED (
    SELECT tenant_key, at, chosen AS kind, array_agg(meter ORDER BY meter) AS meters, jsonb_object_agg(meter, customer) AS learnt,
           jsonb_object_agg(meter, effect) FILTER (WHERE effect <> chosen) AS kinds
      FROM (SELECT *, first_value(kind) OVER (PARTITION BY tenant_key, at ORDER BY periodic DESC, kind) AS chosen
              FROM (SELECT * FROM wanted UNION ALL SELECT * FROM kept) e) e
     GROUP BY 1, 2, 3
), removed AS (
    DELETE FROM weir.edges e
     USING (SELECT tenant_key, at FROM known EXCEPT SELECT tenant_key, at FROM edges) gone
     WHERE (e.tenant_key, e.at) = (gone.tenant_key, gone.at) AND e.learnt IS NOT NULL AND e.tenant_key = ANY ($4)
 RETURNING e.tenant_key
), written AS (
    INSERT INTO weir.edges AS e (tenant_key, at, kind, meters, learnt, kinds)
    SELECT n.*
      FROM edges n
      LEFT JOIN LATERAL (SELECT * FROM weir.edges o WHERE (o.tenant_key, o.at) = (n.tenant_key, n.at) LIMIT 1) o ON true -- by index
     WHERE o.at IS NULL OR o.learnt IS NOT NULL AND (o.kind, o.meters, o.learnt, o.kinds) IS DISTINCT FROM (n.kind, n.meters, n.learnt, n.kinds)
        ON CONFLICT (tenant_key, at) DO UPDATE SET kind = excluded.kind, meters = excluded.meters, learnt = excluded.learnt, kinds = excluded.kinds
     WHERE e.learnt IS NOT NULL
 RETURNING tenant_key
)
TABLE removed UNION TABLE written
