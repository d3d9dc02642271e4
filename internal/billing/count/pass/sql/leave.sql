-- A tenant that leaves a customer takes its last value along. Two windows without rows, as in repeat.sql, send the new
-- sums: one of that tenant, and one of a tenant that stays. If none stays, the tenant's last moment there gets a window
-- of the source _repeat, in which its level counts as 0. That needs another payer, and a subscription that goes on: a
-- customer who cancels owes the last level, and one who is gone can't be sent anything.
-- It reads the requests that changed customers have left; reopen.sql takes them.
\set aside false
WITH changed AS MATERIALIZED (
    SELECT tenant_key AS tenant, greatest(min(asked_at), now() - interval '30 days') AS asked,
           coalesce((SELECT max(since) FROM weir.payers WHERE tenant_key = f.tenant_key AND isfinite(since)),
                    date_trunc('second', max(asked_at)) + interval '1 second') AS at
      FROM weir.flushes f
     WHERE done_at IS NULL AND edge = 'infinity' AND NOT :aside
     GROUP BY 1
), leaving AS MATERIALIZED (
    SELECT tenant, meter, at, w, was.address
      FROM changed, (SELECT DISTINCT meter FROM weir.meters WHERE aggregate = 'last') m,
           weir.period(tenant, meter, least(at - interval '1 minute', now())) p,
           LATERAL (SELECT w FROM weir.windows w
                     WHERE tenant_key = tenant AND meter = m.meter AND aggregate = 'last' AND carried IS NULL
                       AND source <> '_repeat'
                       AND from_at >= date_trunc('hour', p.begins, 'UTC') AND from_at <= at AND last_at >= p.begins
                       AND p.ends > asked - interval '1 day'
                     ORDER BY destination IS NULL, from_at DESC
                     LIMIT 1) latest,
           LATERAL (SELECT jsonb_populate_record(w, jsonb_build_object('first_at', at, 'rows', 0)) OFFSET 0) n (next),
           weir.address(w) was, weir.address(next) goes
     WHERE was.address ? 'lane'
       AND (goes.configured ? 'free' OR goes.configured ->> 'customer' NOT IN (tenant, was.address ->> 'customer'))
)
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names,
                          first_at, last_at, next_at, destination)
SELECT source, (latest).tenant_key, meter, dated, '{"": ""}', dated + interval '1 second', 'last', 0, 0, 0, (latest).names,
       dated, dated, now(), CASE source WHEN '_repeat' THEN address END
  FROM leaving, LATERAL (
       SELECT 'usage', at, w
        UNION ALL
       (SELECT 'usage', at, latest FROM weir.tenant_levels('', meter, address, at, 'infinity')
         UNION ALL
        SELECT '_repeat', at - interval '1 microsecond', w
          FROM weir.customers c, weir.periods p
         WHERE (c.tenant_key, c.exporter) = (tenant, address ->> 'lane') AND c.paying IS NOT FALSE
           AND p.customer = address ->> 'customer' AND p.customer <> c.customer AND p.ends > at AND p.item <> ''
         ORDER BY 2 DESC
         LIMIT 1)) t (source, dated, latest)
    ON CONFLICT DO NOTHING
