-- A tenant that leaves a customer takes its last value along. Two windows without rows, as in repeat.sql, send the new
-- sums: one of that tenant, and one of a tenant that stays. If none stays, the old customer's line remains as it is.
-- It reads the requests that changed customers have left; reopen.sql takes them.
\set aside false
WITH changed AS MATERIALIZED (
    SELECT tenant_key AS tenant,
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
                       AND from_at >= date_trunc('hour', p.begins, 'UTC') AND from_at <= at AND last_at >= p.begins
                       AND p.ends > now() - interval '1 day'
                     ORDER BY destination IS NULL, from_at DESC
                     LIMIT 1) latest,
           LATERAL (SELECT jsonb_populate_record(w, jsonb_build_object('first_at', at, 'rows', 0)) OFFSET 0) n (next),
           weir.address(w) was, weir.address(next) goes
     WHERE was.address ? 'lane'
       AND (goes.configured ? 'free' OR goes.configured ->> 'customer' NOT IN (tenant, was.address ->> 'customer'))
)
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names,
                          first_at, last_at, next_at)
SELECT 'usage', (latest).tenant_key, meter, at, '{"": ""}', at + interval '1 second', 'last', 0, 0, 0, (latest).names,
       at, at, now()
  FROM leaving, LATERAL (
       SELECT w
        UNION ALL
       (SELECT latest FROM weir.tenant_levels('', meter, address, at, 'infinity') LIMIT 1)) t (latest)
    ON CONFLICT DO NOTHING
