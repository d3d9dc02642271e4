-- Picks the series of time-weighted meters that are due, until they have about so many windows to accrue, and brings the
-- running sums of their changes up to date. It returns them as accrue.sql takes them.
--
-- A series accrues up to the start of the running window, or of its running part if the meter emits more often. In the
-- last two minutes of a period or a price, it accrues up to their end. Windows stay for 36 days at least, so those of
-- the last 35 can be computed again. Retention thins out older changes, so an older one starts the sums afresh.
\set windows 2000
\set aside false
WITH settings AS MATERIALIZED (
    SELECT * FROM weir.weighted_meters
), due AS MATERIALIZED (
    SELECT *, sum(windows) OVER (ORDER BY next_at ROWS UNBOUNDED PRECEDING) - windows AS ahead
      FROM (SELECT *, greatest(1, extract(epoch FROM now() - greatest(stale_from, now() - interval '840 hours'))
                                  / (SELECT extract(epoch FROM min(width)) FROM settings s WHERE s.meter = a.meter)) AS windows
              FROM weir.accruals a
             WHERE next_at <= now() AND NOT :aside
             ORDER BY next_at
             LIMIT :windows) a
), picked AS MATERIALIZED (
    SELECT d.tenant_key, d.meter, d.dimensions, d.stale_from, d.reached AS was,
           greatest(d.reached, p.since, g.part, CASE WHEN p.until <= now() + interval '2 minutes' THEN p.until END) AS reached,
           least(g.ends, g.part + g.every, CASE WHEN p.until <= now() + interval '2 minutes' THEN p.until ELSE p.until - interval '2 minutes' END) AS next_at,
           (SELECT true FROM weir.tenants t WHERE t.tenant_key = d.tenant_key AND t.state = 'moved') IS NOT NULL
           OR d.meter NOT IN (SELECT meter FROM weir.meters)
           OR d.meter IN (SELECT meter FROM weir.meters WHERE missing_since IS NOT NULL AND ended_at IS NULL) AS rests -- until the tenant or the meter comes back
      FROM due d
      LEFT JOIN settings s ON s.meter = d.meter AND now() >= s.valid_from AND now() < s.valid_to,
           weir.period(d.tenant_key, d.meter, now()) p,
           LATERAL (SELECT begins + width AS ends, every, date_bin(every, now(), begins) AS part
                      FROM (SELECT coalesce(s.width, '1 hour') AS width, coalesce(s.every, '1 hour') AS every) m,
                           date_bin(width, now(), '2000-01-01Z') begins) g
     WHERE d.ahead < :windows
), spans AS MATERIALIZED (
    SELECT p.tenant_key, p.meter, p.dimensions, e.era, e.names, least(p.reached, e.ends) AS ends,
           greatest(e.era, CASE WHEN p.stale_from >= now() - interval '840 hours' THEN p.stale_from END) AS begins
      FROM picked p
      JOIN (SELECT meter, era, names, max(valid_to) AS ends FROM settings GROUP BY 1, 2, 3) e USING (meter)
     WHERE NOT p.rests
), sums AS MATERIALIZED (
    SELECT c.place, coalesce(b.total, 0) + c.total AS total, coalesce(b.moment, 0) + c.moment AS moment
      FROM spans s
     CROSS JOIN LATERAL (
           SELECT place, sum(step) OVER w AS total, sum(step * extract(epoch FROM at)) OVER w AS moment
             FROM (SELECT c.ctid AS place, c.at, CASE WHEN c.names = s.names THEN c.level ELSE 0 END - coalesce(
                          (SELECT CASE WHEN o.names = s.names THEN o.level END
                             FROM weir.levels o -- compared as a row, so that only the primary key fits
                            WHERE (o.tenant_key, o.meter, o.dimensions) = (s.tenant_key, s.meter, s.dimensions)
                              AND o.key BETWEEN c.key AND c.key AND (o.key, o.at) < (c.key, c.at) AND (o.key, o.at) >= (c.key, s.era)
                            ORDER BY o.key DESC, o.at DESC
                            LIMIT 1), 0) AS step
                     FROM weir.levels c
                    WHERE (c.tenant_key, c.meter, c.dimensions) = (s.tenant_key, s.meter, s.dimensions) AND c.at >= s.begins AND c.at < s.ends
                    ORDER BY c.at
                   OFFSET 0) c
           WINDOW w AS (ORDER BY at)) c
      LEFT JOIN LATERAL (
           SELECT total, moment
             FROM weir.levels b
            WHERE (b.tenant_key, b.meter, b.dimensions) = (s.tenant_key, s.meter, s.dimensions) AND b.at >= s.era AND b.at < s.begins
            ORDER BY b.at DESC
            LIMIT 1) b ON true
), written AS (
    UPDATE weir.levels l
       SET total = s.total, moment = s.moment
      FROM sums s
     WHERE l.ctid = s.place AND (l.total, l.moment) IS DISTINCT FROM (s.total, s.moment)
)
SELECT json_agg(p)::text FROM picked p
