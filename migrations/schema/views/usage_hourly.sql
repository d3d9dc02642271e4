-- What is counted in each hour, also in the one that is running. A maximum and a number of unique things belong to a
-- whole billing period: weir.windows has them.
CREATE VIEW weir.usage_hourly AS
SELECT tenant_key, meter, dimensions::jsonb AS dimensions, date_bin('1 hour', from_at, '2000-01-01Z') AS hour,
       sum(rows)::bigint AS rows,
       CASE aggregate WHEN 'last' THEN (array_agg(total ORDER BY last_at DESC))[1] ELSE sum(total) END AS total
  FROM weir.windows
 WHERE aggregate IN ('sum', 'count', 'last')
 GROUP BY tenant_key, meter, windows.dimensions, aggregate, hour;
