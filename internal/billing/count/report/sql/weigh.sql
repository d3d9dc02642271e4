-- Counts, by meter, the series of time-weighted meters that are billed wrongly: a counted row is missing from their
-- changes, or their windows of the last 34 days differ from level × time. It uses none of the running sums, and
-- allows for the rounding.
\set source '''usage'''
\set rows 'SELECT * FROM weir.usage'
WITH settings AS MATERIALIZED (
    SELECT * FROM weir.weighted_meters
), series AS MATERIALIZED (
    SELECT tenant_key, meter, dimensions, date_bin('1 hour', now() - interval '34 days', '2000-01-01Z') AS begins,
           CASE WHEN stale_from IS NULL THEN '2200-01-01Z' WHEN isfinite(stale_from) THEN date_bin('1 hour', stale_from, '2000-01-01Z') ELSE stale_from END AS ends
      FROM weir.accruals
     WHERE :source = 'usage' AND tenant_key NOT IN (SELECT tenant_key FROM weir.tenants WHERE state = 'moved')
       AND meter IN (SELECT meter FROM settings)
), amounts AS (
    SELECT l.tenant_key, l.meter, l.dimensions,
           l.level * extract(epoch FROM least(l.until, s.valid_to, a.ends) - greatest(l.at, s.valid_from, a.begins))::numeric(40, 20) / s.seconds AS amount
      FROM (SELECT *, lead(at, 1, 'infinity') OVER (PARTITION BY tenant_key, meter, dimensions, key ORDER BY at) AS until FROM weir.levels) l
      JOIN series a USING (tenant_key, meter, dimensions)
      JOIN settings s ON s.meter = l.meter AND s.names = l.names AND s.era <= l.at
     WHERE least(l.until, s.valid_to, a.ends) > greatest(l.at, s.valid_from, a.begins)
     UNION ALL
    SELECT tenant_key, meter, dimensions, -w.total
      FROM weir.windows w
      JOIN series a USING (tenant_key, meter, dimensions)
     WHERE w.aggregate = 'time_weighted' AND w.from_at >= a.begins AND w.from_at < a.ends
), wrong AS (
    SELECT tenant_key, meter, dimensions FROM amounts GROUP BY 1, 2, 3 HAVING abs(sum(amount)) > 1e-7
     UNION
    SELECT r.tenant_key, r.meter, d.dimensions
      FROM (:rows) r
      JOIN settings s ON s.meter = r.meter AND r.at >= s.valid_from AND r.at < s.valid_to
     CROSS JOIN weir.series(r.dimensions, s.names) d
     WHERE EXISTS (SELECT FROM settings) AND r.at > now() - interval '34 days'
       AND NOT EXISTS (SELECT FROM weir.levels l
                        WHERE (l.tenant_key, l.meter, l.dimensions, l.key, l.at) = (r.tenant_key, r.meter, d.dimensions, coalesce(r.key, ''), r.at) AND l.level <= r.value)
       -- Without a window, the row was written off or is still a stray, or the original of this clone bills it.
       AND EXISTS (SELECT FROM weir.windows w
                    WHERE (w.source, w.tenant_key, w.meter, w.dimensions) = (:source, r.tenant_key, r.meter, d.dimensions) AND w.aggregate = 'time_weighted'
                      AND w.from_at BETWEEN date_bin(s.width, r.at, '2000-01-01Z') AND r.at AND w.rows > 0 AND w.names = s.names)
)
SELECT coalesce(jsonb_object_agg(meter, series), '{}') FROM (SELECT meter, count(*) AS series FROM wrong GROUP BY 1) m
