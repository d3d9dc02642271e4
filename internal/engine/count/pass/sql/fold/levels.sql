-- A part of fold.sql, for time-weighted meters: keeps each level. accrue.sql then gives the windows their totals.
INSERT INTO weir.levels AS kept (tenant_key, meter, dimensions, key, at, level, names)
SELECT tenant_key, meter, dimensions, key, last_at, min(coalesce(last[3], value)), min(names)
  FROM located
 WHERE aggregate = 'time_weighted'
 GROUP BY 1, 2, 3, 4, 5
 ORDER BY 5
    ON CONFLICT (tenant_key, meter, dimensions, key, at) DO UPDATE SET level = excluded.level WHERE excluded.level < kept.level
