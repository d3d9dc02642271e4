-- Reads the rows of the strays again whose meter has turned out to be time-weighted, since a stray has only the latest
-- of its levels. If some of the rows are gone, the series gets a warning. It comes before fold.sql, which takes the strays.
\set source '''usage'''
\set rows 'SELECT *, 0 AS recorded FROM weir.usage'
WITH strays AS MATERIALIZED (
    SELECT t.tenant_key, t.meter, t.dimensions::jsonb AS given, t.key, date_bin('1 hour', t.from_at, '2000-01-01Z') AS hour, s.names, sum(t.rows) AS rows
      FROM weir.weighted_meters s
      JOIN weir.strays t ON t.source = :source AND t.meter = s.meter AND t.from_at >= s.valid_from AND t.from_at < s.valid_to
     WHERE t.rows > 1
     GROUP BY 1, 2, 3, 4, 5, 6
), series AS MATERIALIZED (
    SELECT tenant_key, meter, d.dimensions, key, hour, names, sum(rows) AS rows FROM strays, weir.series(given, names) d GROUP BY 1, 2, 3, 4, 5, 6
), found AS MATERIALIZED (
    SELECT s.tenant_key, s.meter, s.dimensions, s.key, s.hour, s.names, r.at, count(*) AS rows,
           (max(ARRAY[r.recorded, r.value]))[2] AS level -- the last of its transaction, as in fold/levels.sql
      FROM (:rows) r
      JOIN series s ON (s.tenant_key, s.meter, s.key, s.hour) = (r.tenant_key, r.meter, coalesce(r.key, ''), date_bin('1 hour', r.at, '2000-01-01Z'))
     WHERE EXISTS (SELECT FROM series) AND (SELECT dimensions FROM weir.series(r.dimensions, s.names)) = s.dimensions
     GROUP BY 1, 2, 3, 4, 5, 6, 7, div(r.recorded, 1e25)
), levels AS (
    INSERT INTO weir.levels AS l (tenant_key, meter, dimensions, key, at, level, names)
    SELECT tenant_key, meter, dimensions, key, at, min(level), min(names) FROM found GROUP BY 1, 2, 3, 4, 5 ORDER BY at
        ON CONFLICT (tenant_key, meter, dimensions, key, at) DO UPDATE SET level = excluded.level WHERE excluded.level < l.level
)
INSERT INTO weir.accruals (tenant_key, meter, dimensions, warning, warned_at)
SELECT DISTINCT tenant_key, meter, dimensions, 'old_level', now()
  FROM series s
  LEFT JOIN (SELECT tenant_key, meter, dimensions, key, hour, sum(rows) AS rows FROM found GROUP BY 1, 2, 3, 4, 5) f USING (tenant_key, meter, dimensions, key, hour)
 WHERE s.rows > coalesce(f.rows, 0)
    ON CONFLICT (tenant_key, meter, dimensions) DO UPDATE SET warning = excluded.warning, warned_at = excluded.warned_at
