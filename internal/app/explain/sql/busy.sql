-- Follows meters.sql. Looks at the windows of the tenants $1 from $2 up to $3. It returns how many items the busy ones
-- have, and the starts and the ends of the spans between those. A window is busy if it has more items than minutes,
-- and they aren't being packed yet.
, busy AS (
    SELECT sum(w.items) AS items, range_agg(tstzrange(w.from_at, w.to_at)) AS spans
      FROM meters m, LATERAL (
           SELECT from_at, to_at, latest_item, revision % 1000000 AS items -- a failover adds a million
             FROM weir.windows
            WHERE (source, tenant_key, meter) = (m.source, m.tenant_key, m.meter) AND from_at >= $2 AND from_at < $3
              AND aggregate IN ('sum', 'count') AND revision > 2 AND brought IS NULL
           OFFSET 0) w
     WHERE (w.items - 2) * interval '1 minute' > w.to_at - w.from_at
       AND NOT EXISTS (SELECT FROM weir.leaders(ARRAY[w.latest_item]) OFFSET 0)
)
SELECT coalesce(items, 0)::bigint,
       ARRAY(SELECT lower(span) FROM unnest(quiet) span ORDER BY 1),
       ARRAY(SELECT upper(span) FROM unnest(quiet) span ORDER BY 1)
  FROM busy, LATERAL (SELECT tstzmultirange(tstzrange($2, $3)) - spans) q (quiet)
