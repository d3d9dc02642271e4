-- A part of fold.sql, for time-weighted meters: keeps each level. accrue.sql then gives the windows their totals.
--
-- Of a key's levels with the same time, each transaction's last one counts, and of those the lowest. So a row that is
-- replaced ends with its new level, and the order in which transactions commit doesn't matter.
INSERT INTO weir.levels AS kept (tenant_key, meter, dimensions, key, at, level, names)
SELECT tenant_key, meter, dimensions, key, last_at, min(level), min(names)
  FROM (SELECT DISTINCT ON (tenant_key, meter, dimensions, key, last_at, div(last[2], 1e25)) *, last[3] AS level
          FROM located
         WHERE aggregate = 'time_weighted'
         ORDER BY tenant_key, meter, dimensions, key, last_at, div(last[2], 1e25), last[2] DESC, last[3]) of_transactions
 GROUP BY 1, 2, 3, 4, 5
 ORDER BY 5
    ON CONFLICT (tenant_key, meter, dimensions, key, at) DO UPDATE SET level = excluded.level, expiry = NULL
 WHERE excluded.level < kept.level OR NOT kept.expiry
