-- Begins the periods of a maximum with each series' latest level: the current period, and those since the last time,
-- which repeat.sql notes. The level is a window without rows, of a source that no table can have. A period bills the
-- highest of its windows. A late row that changes the level changes that window, which sends the difference.
--
-- Nothing is repeated after the last learnt edge, or between two subscriptions.
\set meter '''seats'''
WITH RECURSIVE tenants (tenant_key) AS (
    SELECT min(tenant_key) FROM weir.windows
     WHERE aggregate IN ('last', 'max', 'unique')
       AND EXISTS (SELECT FROM weir.meters WHERE meter = :meter AND aggregate = 'max')
     UNION ALL
    SELECT (SELECT min(w.tenant_key) FROM weir.windows w
             WHERE w.aggregate IN ('last', 'max', 'unique') AND w.tenant_key > t.tenant_key)
      FROM tenants t
     WHERE t.tenant_key IS NOT NULL
), periods AS MATERIALIZED (
    SELECT DISTINCT t.tenant_key, paid.begins, p.ends, m.dimensions AS names
      FROM tenants t, coalesce((SELECT at FROM weir.audits WHERE kind = 'repeat/' || :meter), now()) previous,
           LATERAL (SELECT now() UNION SELECT previous UNION
                    SELECT e.at FROM weir.edges e
                     WHERE e.tenant_key = t.tenant_key AND e.at > previous AND e.at < now()) moments (at),
           weir.period(t.tenant_key, :meter, moments.at) p,
           LATERAL (SELECT * FROM weir.meters
                     WHERE meter = :meter AND valid_from <= p.begins
                     ORDER BY valid_from DESC
                     LIMIT 1) m,
           LATERAL (SELECT coalesce(min(y.since), p.begins) AS begins -- or when the tenant got another customer
                      FROM weir.payers y
                     WHERE (y.tenant_key, y.exporter) = (t.tenant_key, m.exporter)
                       AND y.since > p.begins AND y.since < p.ends AND y.paying IS NOT FALSE
                       AND y.customer <> coalesce((weir.payer(t.tenant_key, m.exporter, :meter, p.begins)).customer, '')) paid
     WHERE m.aggregate = 'max'
       AND NOT EXISTS (SELECT FROM weir.tenants s WHERE s.tenant_key = t.tenant_key AND s.state = 'moved' OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.edges e
                        WHERE e.tenant_key = t.tenant_key AND e.at = p.anchor AND e.learnt ? :meter
                          AND (p.assumed OR p.ends <= now() AND NOT EXISTS (
                               SELECT FROM weir.periods s
                                WHERE s.customer = e.learnt ->> :meter AND s.begins <= e.at AND s.ends > e.at))
                       OFFSET 0)
), levels AS MATERIALIZED (
    SELECT p.*, l.dimensions, l.at, CASE WHEN l.replaced THEN 0 ELSE l.level END AS level, l.repeated
      FROM periods p, LATERAL (
           SELECT DISTINCT ON (dimensions) dimensions, at, level, earliest, last_at,
                  bool_or(earliest = p.begins AND rows > 0) OVER series AS replaced,
                  max(total) FILTER (WHERE source = '_repeat' AND from_at = p.begins) OVER series AS repeated
             FROM weir.windows w, coalesce(w.first_at, w.from_at) earliest,
                  -- A repeated level keeps the time of its row. Earlier releases noted none, but all rows may be equal.
                  LATERAL (SELECT w.rows = 0 AND w.last IS NOT NULL OR w.last[1] = extract(epoch FROM w.last_at)) k (noted),
                  LATERAL (SELECT CASE WHEN noted THEN w.last[1] ELSE extract(epoch FROM w.last_at) END AS at,
                                  CASE WHEN noted THEN least(w.last[2], w.total)
                                       WHEN w.rows > 0 AND w.value = w.rows * w.total THEN w.total END AS level) v
            WHERE (w.tenant_key, w.meter) = (p.tenant_key, :meter) AND w.aggregate = 'max' AND w.names = p.names
              AND (earliest <= p.begins OR w.source = '_repeat' AND w.from_at = p.begins)
           WINDOW series AS (PARTITION BY dimensions)
            ORDER BY dimensions, earliest < p.begins DESC, at DESC, lowered, level DESC) l
     WHERE l.last_at < p.begins -- else it has yet to be divided
)
INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total,
                               names, first_at, last_at, last, since, next_at)
SELECT '_repeat', tenant_key, :meter, begins, dimensions, ends, 'max', 0, 0, level,
       names, dated, dated, ARRAY[at, level], begins, now()
  FROM levels, -- A long period may have begun earlier than a provider takes usage for.
       greatest(begins, date_trunc('day', least(now(), ends), 'UTC') - interval '768 hours') dated
 WHERE level <> coalesce(repeated, 0)
    ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
   SET total = excluded.total, last = excluded.last, next_at = now()
 WHERE w.lowered IS NULL
