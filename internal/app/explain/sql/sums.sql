-- Follows meters.sql. Adds up the windows whose totals add up, by hour and by dimensions. $2 are the bounds of the periods.
-- A window belongs where its latest item does. Usage of a meter that isn't configured counts as a window that is held,
-- or written off.
--
-- If weir learnt of a bound late, a window may have sent earlier items in the period before. Their usage is moved there.
, earlier AS MATERIALIZED (
    SELECT DISTINCT o.ordinality, w.source, w.tenant_key, w.meter, w.aggregate, w.dimensions, w.destination, w.from_at, w.billed_at, o.at, o.value
      FROM meters m, unnest($2::timestamptz[]) bound, LATERAL (
           SELECT w.*, w AS whole
             FROM weir.windows w
            WHERE (w.source, w.tenant_key, w.meter) = (m.source, m.tenant_key, m.meter)
              AND w.from_at > bound - interval '1 hour' AND w.from_at < bound AND w.billed_at >= bound
              AND w.aggregate NOT IN ('last', 'max', 'unique') AND w.brought IS NULL AND w.revision BETWEEN 2 AND 999999
           OFFSET 0) w, weir.window_items(w.whole) WITH ORDINALITY o
     WHERE o.at < bound
), windows AS NOT MATERIALIZED (
    SELECT w.*
      FROM meters m, LATERAL (
           SELECT w.source, w.tenant_key, w.meter, w.aggregate, w.dimensions, w.destination, w.from_at,
                  -- It may have begun before weir knew an edge. Periods are matched by the minute.
                  coalesce(w.billed_at, greatest(w.from_at, w.first_at - interval '1 minute',
                           CASE WHEN width_bucket(w.from_at, $2::timestamptz[]) < width_bucket(w.first_at, $2) THEN
                           (SELECT max(e.at) FROM weir.edges e -- it began before this edge was known
                             WHERE e.tenant_key = w.tenant_key AND e.at <= w.first_at AND (w.meter = ANY (e.meters)) IS NOT FALSE) END)) AS at,
                  coalesce(w.first_at, w.from_at) AS first_at, w.rows,
                  CASE w.aggregate WHEN 'time_weighted' THEN w.to_at - interval '1 microsecond' ELSE w.last_at END AS last_at, -- of its rows
                  -- After a tenant's move, its new database bills the rest of a time-weighted window, and has a note of what this one did.
                  CASE WHEN w.carried IS NOT NULL AND w.next_at IS NULL THEN w.emitted + coalesce(w.written_off, 0) ELSE w.total END AS total,
                  w.emitted, w.corrected, coalesce(w.written_off, 0) AS written_off, w.revision % 1000000 AS items, w.next_at IS NOT NULL AS due, w.held,
                  w.free IS NOT NULL AS freed, w.revision >= 1000000 AS repaired, -- after a failover
                  CASE WHEN w.early_at IS NULL OR w.next_at IS NULL THEN false
                       ELSE (SELECT d.attention FROM weir.deliveries d WHERE d.id = w.latest_item) IS TRUE END AS behind
             FROM weir.windows w
            WHERE (w.source, w.tenant_key, w.meter) = (m.source, m.tenant_key, m.meter)
              AND w.from_at >= ($2::timestamptz[])[1] - interval '1 hour' AND w.from_at < $2[cardinality($2)] + interval '1 minute'
              AND w.aggregate NOT IN ('last', 'max', 'unique') AND w.brought IS NULL
           OFFSET 0) w
     UNION ALL
    SELECT source, tenant_key, meter, aggregate, dimensions, destination, from_at, s.at, s.at, 0, s.at, s.sign * value, s.sign * value, 0, 0, s.sign, false, NULL, false, false, false
      FROM earlier e, LATERAL (VALUES (e.at, 1), (e.billed_at, -1)) s (at, sign)
     UNION ALL
    SELECT source, tenant_key, meter, 'sum', rtrim(dimensions), '{}', from_at, from_at, from_at, rows, last_at, value, 0, 0, 0, 0, true, 'unknown_meter', false, false, false
      FROM weir.strays t
     WHERE tenant_key = ANY ($1) AND NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter AND m.valid_from <= t.from_at)
     UNION ALL
    SELECT 'usage', tenant_key, meter, 'sum', '{}', '{}', from_at, from_at, from_at, rows, last_at, value, 0, 0, value, 0, false, NULL, false, false, false
      FROM weir.written_off_strays
     WHERE tenant_key = ANY ($1)
), addresses AS MATERIALIZED ( -- of windows that have sent nothing. Finding one is dear, and all series of an hour share it.
    SELECT jsonb_object_agg(concat_ws(' ', s.meter, s.from_at, s.tenant_key), (
           SELECT (SELECT a.address FROM weir.address(w) a)
             FROM weir.windows w
            WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (s.source, s.tenant_key, s.meter, s.from_at, s.dimensions))) AS of
      FROM (SELECT DISTINCT ON (tenant_key, meter, from_at) * FROM windows WHERE destination IS NULL) s
), placed AS NOT MATERIALIZED (
    SELECT *, CASE WHEN destination IS NULL THEN (SELECT of FROM addresses) ->> concat_ws(' ', meter, from_at, tenant_key) END COLLATE "C" AS address,
           width_bucket(at, $2) AS part
      FROM windows
     WHERE at >= $2[1] AND at < $2[cardinality($2)]
)
SELECT meter, aggregate, coalesce(destination, address::jsonb, '{}'), min(at), NULL, source, tenant_key, min(first_at), max(last_at), sum(rows)::bigint, sum(total),
       sum(emitted), sum(corrected), sum(written_off), sum(items)::bigint, due, coalesce(held, ''),
       freed, coalesce(sum(corrected) FILTER (WHERE repaired), 0), behind
  FROM placed
 GROUP BY meter, aggregate, destination, address, part, date_bin('1 hour', at, '2000-01-01Z'), source, tenant_key, due, held, freed, behind
 UNION ALL
SELECT meter, aggregate, coalesce(destination, address::jsonb, '{}'), min(at), dimensions, '', '', min(at), min(at), 0, sum(total), 0, 0, 0, 0, false, '', false, 0, false
  FROM placed
 GROUP BY meter, aggregate, destination, address, part, dimensions
