-- A part of fold.sql: the new value of a partition's odd_keys. It counts the rows by the keys of their dimensions, if their
-- meter doesn't know one of those keys. It keeps the 100 most frequent lists of keys, each for a week after its last row.
SELECT coalesce(jsonb_agg(kept), '[]')
  FROM (SELECT meter, keys, sum(rows) AS rows, min(tenant) AS tenant, min(first) AS first, max(last) AS last
          FROM (SELECT g.meter, jsonb_path_query_array(jsonb_strip_nulls(g.dimensions), '$.keyvalue().key') AS keys, g.rows,
                       g.tenant_key AS tenant, now() AS first, now() AS last
                  FROM bounded_groups g
                  JOIN settings s ON s.meter = g.meter AND g.from_at >= s.valid_from AND g.from_at < s.valid_to
                 WHERE g.part = counted.oid AND s.dimensions <> '{}' AND g.dimensions - s.dimensions <> '{}'
                 UNION ALL
                SELECT *
                  FROM jsonb_to_recordset(p.odd_keys)
                    AS noted (meter text, keys jsonb, rows bigint, tenant text, first timestamptz, last timestamptz)
                 WHERE last > now() - interval '7 days') lists
         GROUP BY meter, keys
         ORDER BY rows DESC
         LIMIT 100) kept
