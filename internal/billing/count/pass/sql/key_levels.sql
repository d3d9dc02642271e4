-- Returns the recent levels of the keys that are in several series: those for which fold.sql has just kept a level, except
-- for the meters in adding, and those with a level that waits although its meter is in answered. They begin an hour before
-- that level, after each series' last earlier one. See moved_keys.go.
\set adding '''{}''::text[]'
\set answered '''{}''::text[]'
WITH eras AS MATERIALIZED (
    SELECT meter, max(era) AS era FROM weir.weighted_meters GROUP BY 1
), keys AS (
    SELECT tenant_key, meter, key, min(at) - interval '1 hour' AS since
      FROM (SELECT *
              FROM json_to_recordset(nullif(current_setting('weir.new_levels', true), '')::json)
                AS k (tenant_key text, meter text, key text, at timestamptz)
             WHERE meter <> ALL (:adding)
             UNION ALL
            SELECT tenant_key, meter, key, at FROM weir.levels WHERE NOT expiry AND meter = ANY (:answered)) k
     GROUP BY 1, 2, 3
)
SELECT k.since, found.levels
  FROM keys k JOIN eras USING (meter), LATERAL (
       SELECT json_agg(l ORDER BY l.at) AS levels
         FROM weir.accruals a, LATERAL (
              (SELECT * FROM weir.levels l -- compared as a row, so that only the primary key fits
                WHERE (l.tenant_key, l.meter, l.dimensions) = (a.tenant_key, a.meter, a.dimensions)
                  AND l.key BETWEEN k.key AND k.key AND (l.key, l.at) < (k.key, k.since)
                ORDER BY l.key DESC, l.at DESC
                LIMIT 1)
               UNION ALL
              SELECT * FROM weir.levels l
               WHERE (l.tenant_key, l.meter, l.dimensions) = (a.tenant_key, a.meter, a.dimensions)
                 AND l.key BETWEEN k.key AND k.key AND (l.key, l.at) >= (k.key, k.since)) l
        WHERE (a.tenant_key, a.meter) = (k.tenant_key, k.meter) AND (l.at >= era OR NOT l.expiry)
       HAVING count(DISTINCT l.dimensions) > 1 OR bool_or(NOT l.expiry)) found
