-- Begins each tenant's periods of a meter with its latest level: the current period, and those that have begun since the
-- last time, which weir.audits has. Nothing is repeated after the last learnt edge, or between two subscriptions.
-- Nor is a level that a person has ended.
--
-- A last value gets a window without rows, unless the period has a window. It is a series of its own with the level 0,
-- so it sends the sum of the others, and late rows correct that as usual.
--
-- A maximum gets one for each series, of a source that no table can have. A period bills the highest of its windows. A
-- late row that changes the level changes that window, which sends the difference.
--
-- Tenants with a recent learnt edge or a new payer come at once. The others take turns: 5,000 in a run, and five more
-- for each second since the last one. Their last time is then the start of the previous lap.
\set meter '''storage'''
WITH RECURSIVE lap AS (
    SELECT at, coalesce((result ->> 'since')::timestamptz, at) AS since, result ->> 'after' AS after,
           (result ->> 'began')::timestamptz AS began,
           5000 + abs(extract(epoch FROM now() - at)) * 5 AS portion
      FROM (SELECT) one LEFT JOIN weir.audits ON kind = 'repeat/' || :meter
), turns (tenant_key, n) AS (
    SELECT (SELECT min(tenant_key) FROM weir.windows
             WHERE aggregate IN ('last', 'max', 'unique') AND tenant_key >= coalesce(after, '')), 1
      FROM lap
     UNION ALL
    SELECT (SELECT min(w.tenant_key) FROM weir.windows w WHERE w.aggregate IN ('last', 'max', 'unique') AND w.tenant_key > t.tenant_key),
           n + 1
      FROM turns t, lap
     WHERE t.tenant_key IS NOT NULL AND (n < portion) IS NOT FALSE
), noted AS (
    INSERT INTO weir.audits (kind, next_at, at, result)
    SELECT 'repeat/' || :meter, now(), now(),
           CASE WHEN tenant_key IS NULL THEN json_build_object('since', began)
                ELSE json_build_object('since', since, 'began', coalesce(began, now()), 'after', tenant_key) END
      FROM lap, (SELECT tenant_key FROM turns ORDER BY n DESC LIMIT 1) latest
        ON CONFLICT (kind) DO UPDATE SET at = excluded.at, result = excluded.result
), ended AS MATERIALIZED (
    SELECT coalesce(max(ended_at), '-infinity') AS at FROM weir.meters WHERE meter = :meter
), tenants AS (
    SELECT tenant_key FROM turns
     UNION
    SELECT tenant_key FROM weir.edges
     WHERE learnt IS NOT NULL AND at BETWEEN (SELECT at - interval '1 hour' FROM lap) AND now()
     UNION
    SELECT tenant_key FROM weir.payers
     WHERE hashtext(exporter) = ANY (ARRAY(SELECT hashtext(exporter) FROM weir.meters WHERE meter = :meter))
       AND noted_at > (SELECT at - interval '1 hour' FROM lap) AND customer IS NOT NULL
), periods AS MATERIALIZED (
    SELECT DISTINCT ON (t.tenant_key, p.begins, m.aggregate) t.tenant_key, m.aggregate, m.dimensions AS names,
           paid.begins, p.ends, greatest(p.since, paid.begins) AS since, greatest(p.since, paid.begins, m.valid_from) AS opens
      FROM tenants t,
           LATERAL (SELECT now() UNION ALL
                    SELECT since FROM lap WHERE since IS NOT NULL UNION ALL -- its period may have been learnt since
                    SELECT e.at FROM weir.edges e, lap
                     WHERE e.tenant_key = t.tenant_key AND e.at > lap.since AND e.at < now() AND (:meter = ANY (e.meters)) IS NOT FALSE) moments (at),
           weir.period(t.tenant_key, :meter, moments.at) p,
           (SELECT *, tstzrange(valid_from, lead(valid_from) OVER (ORDER BY valid_from)) AS valid
              FROM weir.meters WHERE meter = :meter) m,
           LATERAL (SELECT coalesce(min(y.since), p.begins) AS begins -- or when the tenant got another customer
                      FROM weir.payers y
                     WHERE (y.tenant_key, y.exporter) = (t.tenant_key, m.exporter)
                       AND y.since > p.begins AND y.since < p.ends AND y.paying IS NOT FALSE
                       AND y.customer <> coalesce((weir.payer(t.tenant_key, m.exporter, :meter, p.begins)).customer, '')) paid
     WHERE m.valid @> CASE m.aggregate WHEN 'last' THEN now() WHEN 'max' THEN p.begins END AND m.valid_from < p.until
       AND m.ended_at IS NULL
       AND NOT EXISTS (SELECT FROM weir.tenants s WHERE s.tenant_key = t.tenant_key AND s.state = 'moved' OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.edges e
                        WHERE e.tenant_key = t.tenant_key AND e.at = p.anchor AND e.learnt ? :meter
                          AND (p.assumed OR p.ends <= now() AND NOT EXISTS (
                               SELECT FROM weir.periods s
                                WHERE s.customer = e.learnt ->> :meter AND s.begins <= e.at AND s.ends > e.at))
                       OFFSET 0)
     ORDER BY t.tenant_key, p.begins, m.aggregate, p.since DESC
), lasts AS (
    INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names,
                              first_at, last_at, since, next_at)
    SELECT 'usage', tenant_key, :meter, opens, '{"": ""}', opens + interval '1 second', 'last', 0, 0, 0, l.names,
           opens, opens, since, now()
      FROM periods p, LATERAL (
           SELECT min((latest).names) FILTER (WHERE newest) AS names
             FROM weir.last_levels(tenant_key, :meter, since, 'infinity')
           HAVING bool_or(level <> 0 AND (latest).last_at >= (TABLE ended))) l
     WHERE aggregate = 'last'
       AND NOT EXISTS (SELECT FROM weir.windows
                        WHERE tenant_key = p.tenant_key AND meter = :meter AND aggregate = 'last'
                          AND from_at >= begins AND from_at < ends
                       OFFSET 0)
        ON CONFLICT DO NOTHING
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
     WHERE p.aggregate = 'max' AND l.last_at < p.begins -- else it has yet to be divided
       AND l.at >= extract(epoch FROM (TABLE ended))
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
