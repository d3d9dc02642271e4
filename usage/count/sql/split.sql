-- Splits the windows of sums, counts and levels that reach across an edge which was learnt too late, or which a move has
-- brought. The rows before the edge are read again, and the rest moves to the window that begins at the edge. So does
-- what was sent with a later timestamp. Each side then sends its own difference.
--
-- A window stays whole unless the rows and items that are found add up to it. It also stays whole if it has an item in
-- the edge's minute, which may be on either invoice, or has sent a level after the edge.
\set keep 604800
\set edges 'e.learnt IS NOT NULL'
WITH crossing AS MATERIALIZED (
    SELECT DISTINCT ON (w.tenant_key, w.meter, w.from_at, w.dimensions) e.at AS edge, w.*
      FROM weir.edges e, unnest(coalesce(e.meters, ARRAY(SELECT DISTINCT meter::text COLLATE "default" FROM weir.meters))) m (name), LATERAL (
           SELECT w.*, w AS whole FROM weir.windows w
            WHERE (w.source, w.tenant_key, w.meter) = ('usage', e.tenant_key, m.name) AND w.from_at > e.at - interval '1 hour' AND w.from_at < e.at
              AND w.aggregate IN ('sum', 'count', 'last') AND coalesce(w.first_at, w.from_at) < e.at AND w.last_at >= e.at
           OFFSET 0) w
     WHERE :edges AND e.at <= now() AND e.at > now() - CASE WHEN :keep = 0 THEN interval '35 days' ELSE :keep * interval '1 second' END
       AND w.written_off IS NULL
     ORDER BY w.tenant_key, w.meter, w.from_at, w.dimensions, e.at DESC
), clear AS MATERIALIZED (
    SELECT c.*, i.later, c.rows + coalesce(n.rows, 0) AS both_rows, greatest(c.last_at, n.last_at) AS both_until, least(c.to_at, c.moved_at, p.until) AS until
      FROM crossing c
     CROSS JOIN LATERAL weir.period(c.tenant_key, c.meter, c.edge) p
     CROSS JOIN LATERAL weir.address(c.whole) a
      LEFT JOIN weir.windows n ON (n.source, n.tenant_key, n.meter, n.from_at, n.dimensions) = (c.source, c.tenant_key, c.meter, c.edge, c.dimensions)
     CROSS JOIN LATERAL (
           SELECT count(*) AS items, coalesce(sum(value) FILTER (WHERE stamp > c.edge AND stamp < p.until), 0) AS later,
                  coalesce(sum(value) FILTER (WHERE stamp >= p.until), 0) AS moved, -- by splits at later edges
                  bool_or(stamp >= date_trunc('minute', c.edge, 'UTC') AND (stamp <= c.edge OR c.aggregate = 'last')) AS unclear
             FROM weir.outbox o, LATERAL (SELECT (o.payload ->> 'timestamp')::timestamptz AS stamp, (o.payload ->> 'value')::numeric AS value) s
            WHERE o.identity = ANY (ARRAY(
                  SELECT weir.identity(c.tenant_key, 'window', a.ref || '/' || r, a.address ->> 'lane', a.address ->> 'account', a.address ->> 'mode', a.mapping_version)
                    FROM generate_series(1, least(c.revision, 1000)) r))) i
     WHERE i.items = c.revision AND i.unclear IS NOT TRUE AND i.moved = c.corrected
       AND (n.source IS NULL OR (SELECT address FROM weir.address(n)) IS NOT DISTINCT FROM a.address)
), found AS MATERIALIZED (
    SELECT c.tenant_key, c.meter, c.from_at, c.dimensions, count(*) AS both_rows,
           count(*) FILTER (WHERE u.at < c.edge) AS rows,
           sum(u.value) FILTER (WHERE u.at < c.edge) AS value,
           CASE min(c.aggregate)
           WHEN 'sum' THEN sum(u.value) FILTER (WHERE u.at < c.edge)
           WHEN 'count' THEN sum(CASE WHEN u.value < 0 THEN -1 ELSE 1 END) FILTER (WHERE u.at < c.edge)
           ELSE (max(ARRAY[extract(epoch FROM u.at), u.value]) FILTER (WHERE u.at < c.edge))[2] END AS total,
           max(u.at) FILTER (WHERE u.at < c.edge) AS last_at,
           min(u.at) FILTER (WHERE u.at >= c.edge) AS next_at
      FROM clear c
      JOIN (SELECT tenant_key, meter, round(value, least(scale(value), 20)) AS value, at, dimensions, xact FROM weir.usage) u
        ON (u.tenant_key, u.meter) = (c.tenant_key, c.meter) AND u.at BETWEEN c.from_at AND c.both_until
     WHERE EXISTS (SELECT FROM clear)
       AND u.xact >= (SELECT coalesce(max(hi), '0') FROM weir.usage_partitions WHERE rows > 0 AND newest < (SELECT min(from_at) FROM clear) - interval '1 hour')
       AND pg_visible_in_snapshot(u.xact, (SELECT snapshot FROM weir.cursors WHERE source = 'usage'))
       AND (SELECT dimensions FROM weir.series(u.dimensions, c.names)) = c.dimensions
     GROUP BY 1, 2, 3, 4
), earlier AS (
    UPDATE weir.windows w
       SET rows = f.rows, value = f.value, total = f.total, last_at = f.last_at,
           emitted = w.emitted - c.later, corrected = w.corrected + c.later, next_at = now()
      FROM clear c
      JOIN found f USING (tenant_key, meter, from_at, dimensions, both_rows)
     WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (c.source, c.tenant_key, c.meter, c.from_at, c.dimensions)
       AND f.rows BETWEEN 1 AND c.rows - 1
       AND (w.rows, w.revision, w.corrected) = (c.rows, c.revision, c.corrected) AND w.written_off IS NULL -- the fence
 RETURNING c.source, c.tenant_key, c.meter, c.edge, c.dimensions, c.until, c.aggregate, c.rows - f.rows AS rows, c.value - f.value AS value,
           CASE c.aggregate WHEN 'last' THEN c.total ELSE c.total - f.total END AS total,
           c.later, c.names, f.next_at AS first_at, c.last_at, w.destination, w.moved_at, coalesce(c.next_at, now()) AS next_at
)
INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted, corrected, names,
                               first_at, last_at, since, destination, moved_at, next_at)
SELECT source, tenant_key, meter, edge, dimensions, until, aggregate, rows, value, total, later, -later, names, first_at, last_at, edge, destination, moved_at, next_at
  FROM earlier
    ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
   SET rows = w.rows + excluded.rows,
       value = w.value + excluded.value,
       total = CASE WHEN w.aggregate <> 'last' THEN w.total + excluded.total
                    WHEN (excluded.last_at, excluded.total) > (w.last_at, w.total) THEN excluded.total ELSE w.total END,
       emitted = w.emitted + excluded.emitted,
       corrected = w.corrected + excluded.corrected,
       first_at = least(w.first_at, excluded.first_at),
       last_at = greatest(w.last_at, excluded.last_at),
       next_at = least(w.next_at, excluded.next_at)
