-- Opens a window without rows for each tenant whose level of a meter hasn't been sent in the current period,
-- or in one that has begun since the last time, which weir.audits has.
-- It is a series of its own with the level 0, so it sends the sum of the others, and late rows correct that as usual.
--
-- Nothing is repeated after the last learnt edge, or between two subscriptions.
\set meter '''storage'''
WITH RECURSIVE noted AS (
    INSERT INTO weir.audits (kind, next_at, at) VALUES ('repeat/' || :meter, now(), now()) ON CONFLICT (kind) DO UPDATE SET at = excluded.at
), tenants (tenant_key) AS (
    SELECT min(tenant_key) FROM weir.windows WHERE aggregate IN ('last', 'max', 'unique')
     UNION ALL
    SELECT (SELECT min(w.tenant_key) FROM weir.windows w WHERE w.aggregate IN ('last', 'max', 'unique') AND w.tenant_key > t.tenant_key)
      FROM tenants t
     WHERE t.tenant_key IS NOT NULL
), silent AS MATERIALIZED (
    SELECT DISTINCT ON (t.tenant_key, p.begins) t.tenant_key, greatest(p.since, paid.begins) AS since,
           greatest(p.since, paid.begins, m.valid_from) AS from_at
      FROM tenants t,
           LATERAL (SELECT now() UNION ALL
                    SELECT a.at FROM weir.audits a WHERE a.kind = 'repeat/' || :meter UNION ALL -- its period may have been learnt since
                    SELECT e.at FROM weir.edges e, weir.audits a
                     WHERE a.kind = 'repeat/' || :meter AND e.tenant_key = t.tenant_key AND e.at > a.at AND e.at < now() AND (:meter = ANY (e.meters)) IS NOT FALSE) moments (at),
           weir.period(t.tenant_key, :meter, moments.at) p,
           (SELECT * FROM weir.meters WHERE meter = :meter AND valid_from <= now() ORDER BY valid_from DESC LIMIT 1) m,
           LATERAL (SELECT coalesce(min(y.since), p.begins) AS begins -- or when the tenant got another customer
                      FROM weir.payers y
                     WHERE (y.tenant_key, y.exporter) = (t.tenant_key, m.exporter)
                       AND y.since > p.begins AND y.since < p.ends AND y.paying IS NOT FALSE
                       AND y.customer <> coalesce((weir.payer(t.tenant_key, m.exporter, :meter, p.begins)).customer, '')) paid
     WHERE m.aggregate = 'last' AND m.valid_from < p.until
       AND NOT EXISTS (SELECT FROM weir.tenants s WHERE s.tenant_key = t.tenant_key AND s.state = 'moved' OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.edges e
                        WHERE e.tenant_key = t.tenant_key AND e.at = p.anchor AND e.learnt ? :meter
                          AND (p.assumed OR p.ends <= now() AND NOT EXISTS (
                               SELECT FROM weir.periods s
                                WHERE s.customer = e.learnt ->> :meter AND s.begins <= e.at AND s.ends > e.at))
                       OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.windows w
                        WHERE w.tenant_key = t.tenant_key AND w.meter = :meter AND w.aggregate = 'last' AND w.from_at >= paid.begins AND w.from_at < p.ends
                       OFFSET 0)
     ORDER BY t.tenant_key, p.begins, p.since DESC
)
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names, first_at, last_at, since, next_at)
SELECT 'usage', s.tenant_key, :meter, s.from_at, '{"": ""}', s.from_at + interval '1 second', 'last', 0, 0, 0, l.names, s.from_at, s.from_at, s.since, now()
  FROM silent s, LATERAL (
       SELECT min((latest).names) FILTER (WHERE newest) AS names
         FROM weir.last_levels(s.tenant_key, :meter, s.since, 'infinity')
       HAVING bool_or(level <> 0)) l
    ON CONFLICT DO NOTHING
