-- Returns some keys of a time-weighted meter's running series, each with its 24 latest readings, the newest first.
--
-- Without idle_since, they are a sample of a fixed size, which shows whether a job takes the readings. With it, they are
-- the keys that are billed for a level from before that time. That reads one level of each key, and no older one.
--
-- The sample also has the rounds of each series whose latest readings are of ever new keys, and never 0. Readings within
-- ten seconds of each other are one round.
\set meter '''storage'''
\set idle_since NULL
WITH settings AS MATERIALIZED (
    SELECT w.era, w.names, m.exporter, m.needs_customer, :idle_since::timestamptz AS idle_since
      FROM weir.weighted_meters w
      JOIN weir.meters m USING (meter, valid_from)
     WHERE w.meter = :meter AND w.valid_to = 'infinity'
), series AS MATERIALIZED (
    SELECT tenant_key, meter, dimensions
      FROM weir.accruals a
     WHERE meter = :meter AND next_at IS NOT NULL
       AND NOT EXISTS ( -- free usage raises nothing
           SELECT FROM settings s, weir.payer(a.tenant_key, s.exporter, a.meter, now()) y
            WHERE y.standing = 'free' OR y.standing = 'unknown' AND s.needs_customer)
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
), recent AS MATERIALIZED (
    SELECT a.*, l.*
      FROM series a, LATERAL (
           SELECT l.key, l.at, l.level, lag(l.at) OVER (ORDER BY l.at DESC) - l.at AS pause
             FROM weir.levels l
            WHERE (l.tenant_key, l.meter, l.dimensions) = (a.tenant_key, a.meter, a.dimensions) AND l.at <= now()
            ORDER BY l.at DESC
            LIMIT (SELECT CASE WHEN idle_since IS NULL THEN 100 ELSE 0 END FROM settings)) l
), sampled AS (
    SELECT tenant_key, meter, dimensions, key FROM last_readings
     UNION
    SELECT tenant_key, meter, dimensions, key
      FROM (SELECT tenant_key, meter, dimensions, key,
                   row_number() OVER (PARTITION BY tenant_key, dimensions ORDER BY count(*) DESC, max(at) DESC, key) AS place
              FROM recent
             GROUP BY tenant_key, meter, dimensions, key) most_read
     WHERE place <= 5
), idle AS (
    SELECT r.tenant_key, r.meter, r.dimensions, r.key
      FROM last_readings r, settings s
     WHERE r.at < s.idle_since AND r.level <> 0 AND r.at >= s.era AND r.names = s.names
), chosen AS (
    SELECT * FROM sampled WHERE (SELECT idle_since IS NULL FROM settings)
     UNION ALL
    SELECT * FROM idle
)
SELECT tenant_key, '', array_agg(at ORDER BY at DESC) FILTER (WHERE pause IS NULL OR pause > '10 seconds'), NULL::text[], true
  FROM recent
 GROUP BY tenant_key, dimensions
HAVING bool_and(level <> 0) AND count(*) < 4 * count(DISTINCT key)
 UNION ALL
SELECT c.tenant_key, c.key, h.times, h.levels, false
  FROM chosen c, LATERAL (
       SELECT array_agg(at ORDER BY at DESC) AS times, array_agg(trim_scale(level)::text ORDER BY at DESC) AS levels
         FROM (SELECT l.at, l.level
                 FROM weir.levels l -- compared as a row, so that only the primary key fits
                WHERE (l.tenant_key, l.meter, l.dimensions) = (c.tenant_key, c.meter, c.dimensions)
                  AND l.key BETWEEN c.key AND c.key AND (l.key, l.at) <= (c.key, now()) AND l.expiry IS NULL
                ORDER BY l.key DESC, l.at DESC
                LIMIT 24) l) h
 WHERE h.times IS NOT NULL
 LIMIT 10000
