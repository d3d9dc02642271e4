-- Returns some keys of a time-weighted meter's running series, each with its 24 latest readings, the newest first.
--
-- Without idle_since, they are a sample of a fixed size, which shows whether a job takes the readings. With it, they are
-- the keys that are billed for a level from before that time. That reads one level of each key, and no older one.
\set meter '''storage'''
\set idle_since NULL
WITH settings AS MATERIALIZED (
    SELECT w.era, w.names, m.exporter, m.needs_customer, :idle_since::timestamptz AS idle_since
      FROM weir.weighted_meters w
      JOIN weir.meters m USING (meter, valid_from)
     WHERE w.meter = :meter AND w.valid_to = 'infinity'
), series AS MATERIALIZED (
    SELECT tenant_key, meter, dimensions
      FROM weir.accruals
     WHERE meter = :meter AND next_at IS NOT NULL
     ORDER BY tenant_key, dimensions
     LIMIT (SELECT CASE WHEN idle_since IS NULL THEN 30 END FROM settings)
), last_readings AS MATERIALIZED (
    SELECT a.*, k.*
      FROM series a, LATERAL (
           WITH RECURSIVE keys AS ( -- steps through the primary key, from each key's last level to that of the next key
               (SELECT l.key, l.at, l.level, l.names
                  FROM weir.levels l
                 WHERE (l.tenant_key, l.meter, l.dimensions) = (a.tenant_key, a.meter, a.dimensions)
                 ORDER BY l.key DESC, l.at DESC
                 LIMIT 1)
                UNION ALL
               SELECT following.*
                 FROM keys, LATERAL (
                      SELECT l.key, l.at, l.level, l.names
                        FROM weir.levels l
                       WHERE (l.tenant_key, l.meter, l.dimensions) = (a.tenant_key, a.meter, a.dimensions)
                         AND l.key < keys.key
                       ORDER BY l.key DESC, l.at DESC
                       LIMIT 1) following)
           SELECT * FROM keys LIMIT (SELECT CASE WHEN idle_since IS NULL THEN 5 END FROM settings)) k
), sampled AS (
    SELECT tenant_key, meter, dimensions, key FROM last_readings
     UNION
    SELECT a.*, l.key
      FROM series a, LATERAL (
           SELECT l.key
             FROM weir.levels l
            WHERE (l.tenant_key, l.meter, l.dimensions) = (a.tenant_key, a.meter, a.dimensions) AND l.at <= now()
            ORDER BY l.at DESC
            LIMIT 5) l
), idle AS (
    SELECT r.tenant_key, r.meter, r.dimensions, r.key
      FROM last_readings r, settings s
     WHERE r.at < s.idle_since AND r.level <> 0 AND r.at >= s.era AND r.names = s.names
       AND NOT EXISTS ( -- free usage raises nothing
           SELECT FROM weir.payer(r.tenant_key, s.exporter, r.meter, now()) y
            WHERE y.standing = 'free' OR y.standing = 'unknown' AND s.needs_customer)
), chosen AS (
    SELECT * FROM sampled WHERE (SELECT idle_since IS NULL FROM settings)
     UNION ALL
    SELECT * FROM idle
)
SELECT c.tenant_key, c.key, h.times, h.levels
  FROM chosen c, LATERAL (
       SELECT array_agg(at ORDER BY at DESC) AS times, array_agg(trim_scale(level)::text ORDER BY at DESC) AS levels
         FROM (SELECT l.at, l.level
                 FROM weir.levels l -- compared as a row, so that only the primary key fits
                WHERE (l.tenant_key, l.meter, l.dimensions) = (c.tenant_key, c.meter, c.dimensions)
                  AND l.key BETWEEN c.key AND c.key AND (l.key, l.at) <= (c.key, now()) AND l.expiry IS NULL
                ORDER BY l.key DESC, l.at DESC
                LIMIT 24) l) h
 WHERE cardinality(h.times) > 1
 LIMIT 10000
