-- Returns the latest level of a time-weighted meter, whether that is an expiry, and whether rows of the meter wait to be
-- counted. It reads one level of each series. A level that is dated further ahead than an expiry can be is left out.
\set meter '''storage'''
SELECT now(), coalesce(m.expire_after, '0'), latest.at, latest.expiry IS TRUE,
       EXISTS (SELECT FROM weir.cursors c, weir.usage u
                WHERE c.source = 'usage' AND u.xact >= pg_snapshot_xmax(c.snapshot) AND u.meter = m.meter)
  FROM (SELECT * FROM weir.meters WHERE meter = :meter ORDER BY valid_from DESC LIMIT 1) m, LATERAL (
       SELECT l.at, l.expiry
         FROM weir.accruals a, LATERAL (
              SELECT at, expiry
                FROM weir.levels l
               WHERE (l.tenant_key, l.meter, l.dimensions) = (a.tenant_key, a.meter, a.dimensions)
                 AND l.at <= greatest(now(), m.valid_from) + coalesce(m.expire_after, '0')
               ORDER BY l.at DESC
               LIMIT 1) l
        WHERE a.meter = m.meter
          AND NOT EXISTS (SELECT FROM weir.tenants t WHERE t.tenant_key = a.tenant_key AND t.state = 'moved')
        ORDER BY l.at DESC, l.expiry
        LIMIT 1) latest
