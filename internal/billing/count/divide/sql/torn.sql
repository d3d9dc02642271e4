-- Reads the rows of a source's torn windows again, in one scan, and returns each window with what it has found between
-- its edges: see type tornWindow. It changes nothing. The tenant '' stands for all.
--
-- The scan begins at the transaction that the windows have noted, so it covers the time since the hour of the edge.
-- A row doesn't say which window has it, so the rows of overlapping windows are read too, and their totals deducted.
-- Of two torn windows that overlap, the earlier one waits for the next call.
\set source '''usage'''
\set tenant ''''''
\set rows 'SELECT *, 0 AS recorded FROM weir.usage'
WITH RECURSIVE flagged AS MATERIALIZED (
    SELECT row_number() OVER () AS id, w.*, coalesce(w.first_at, w.from_at) AS earliest,
           w.aggregate IN ('max', 'unique') AS periodic
      FROM weir.windows w
     WHERE w.torn_at IS NOT NULL AND w.source || '' = :source -- so that only the small index fits
       AND :tenant IN ('', w.tenant_key)
), neighbours AS MATERIALIZED (
    SELECT f.id, o.*, coalesce(o.first_at, o.from_at) AS earliest
      FROM flagged f, date_trunc('hour', f.from_at, 'UTC') began, LATERAL (
           SELECT *
             FROM weir.windows o
            WHERE (o.source, o.tenant_key, o.meter, o.dimensions) = (f.source, f.tenant_key, f.meter, f.dimensions)
              AND o.from_at >= CASE WHEN f.periodic THEN '-infinity' ELSE began END
              AND o.from_at <= CASE WHEN f.periodic THEN f.last_at ELSE began + interval '3599.999999 s' END
              AND o.from_at <> f.from_at AND o.aggregate = f.aggregate AND o.rows > 0
              AND (o.last_at >= f.earliest OR NOT f.periodic)
           OFFSET 0) o
), parts AS ( -- The first row of a window only says where its usage begins.
    SELECT id, tenant_key, meter, periodic, last_at, 0 AS n, NULL::timestamptz AS since, earliest AS until
      FROM flagged
     WHERE id NOT IN (SELECT id FROM neighbours o JOIN flagged f USING (id)
                       WHERE o.torn_at IS NOT NULL AND o.from_at > f.from_at)
     UNION ALL
    SELECT t.id, t.tenant_key, t.meter, t.periodic, t.last_at, t.n + 1,
           CASE WHEN t.periodic THEN p.begins ELSE p.since END, CASE WHEN t.periodic THEN p.ends ELSE p.until END
      FROM parts t, weir.period(t.tenant_key, t.meter, t.until) p
     WHERE t.until <= t.last_at
), torn AS MATERIALIZED (
    SELECT f.*, p.until AS edge, m.mark, least(f.earliest, o.earliest) AS lo, greatest(f.last_at, o.last_at) AS hi,
           least(coalesce((m.mark ->> 'xact')::xid8, f.xact, '0'), o.xact) AS oldest
      FROM flagged f
      JOIN parts p ON p.id = f.id AND p.n = 1
      LEFT JOIN (SELECT id, min(earliest) AS earliest, max(last_at) AS last_at, min(coalesce(xact, '0')) AS xact
                   FROM neighbours GROUP BY id) o ON o.id = f.id
      LEFT JOIN LATERAL (
           SELECT mark FROM jsonb_array_elements(f.marks) WITH ORDINALITY m (mark, n)
            WHERE (mark ->> 'last_at')::timestamptz < p.until
            ORDER BY n DESC
            LIMIT 1) m ON true
), sides AS MATERIALIZED (
    SELECT t.id, p.n, p.since, p.until, t.tenant_key, t.meter, t.dimensions, t.names, t.aggregate,
           tstzrange(t.earliest, t.last_at, '[]') AS used,
           tstzrange(CASE WHEN p.n = 1 THEN t.lo ELSE p.since END,
                     CASE WHEN p.until > t.last_at THEN t.hi + interval '1 microsecond' ELSE p.until END) AS span
      FROM torn t
      JOIN parts p ON p.id = t.id AND p.n > 0
), wanted AS MATERIALIZED ( -- After a restore from a dump, a noted transaction may lie in the future.
    SELECT tenant_key, meter, names, min(lo) AS lo, max(hi) AS hi,
           min(CASE WHEN oldest < pg_snapshot_xmax(pg_current_snapshot()) THEN oldest ELSE '0' END) AS oldest
      FROM torn
     WHERE edge <= last_at
     GROUP BY 1, 2, 3
), usage AS MATERIALIZED (
    SELECT r.tenant_key, r.meter, r.at, r.value, r.key, r.recorded, w.names,
           CASE WHEN w.names = '{}' THEN '{}'
                ELSE (SELECT dimensions FROM weir.series(r.dimensions, w.names)) END COLLATE "C" AS dimensions
      FROM (:rows) r
      JOIN wanted w ON (w.tenant_key, w.meter) = (r.tenant_key, r.meter) AND r.at BETWEEN w.lo AND w.hi
     WHERE EXISTS (SELECT FROM wanted)
), found AS MATERIALIZED (
    SELECT s.id, s.n, CASE s.aggregate WHEN 'unique' THEN u.key END AS key, count(*) AS rows, sum(u.value) AS value,
           sum(CASE WHEN s.aggregate <> 'count' THEN u.value WHEN u.value < 0 THEN -1 ELSE 1 END) AS total,
           sum(CASE WHEN s.aggregate <> 'count' THEN u.value ELSE -1 END) FILTER (WHERE u.value < 0) AS corrections,
           max(u.value) FILTER (WHERE u.at <@ s.used) AS max,
           max(ARRAY[extract(epoch FROM u.at), u.recorded, u.value]) FILTER (WHERE u.at <@ s.used) AS last,
           min(u.at) FILTER (WHERE u.at <@ s.used) AS first_at,
           max(u.at) FILTER (WHERE u.at <@ s.used) AS last_at
      FROM usage u
      JOIN sides s USING (tenant_key, meter, dimensions)
     WHERE u.at <@ s.span AND u.names IS NOT DISTINCT FROM s.names
     GROUP BY 1, 2, 3
), seen AS MATERIALIZED (
    SELECT t.id, k.key, CASE WHEN k.at BETWEEN t.earliest AND t.last_at THEN k.at END AS at
      FROM torn t, LATERAL (
           SELECT * FROM weir.seen k
            WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions)
                = (t.source, t.tenant_key, t.meter, t.from_at, t.dimensions)
           OFFSET 0) k
     WHERE t.aggregate = 'unique' AND t.edge <= t.last_at
), keys AS MATERIALIZED ( -- A key's own time counts also if its row is gone.
    SELECT id, n, key, min(at) AS at, bool_or(dated) AS dated, min(n) OVER (PARTITION BY id, key) > 1 AS new
      FROM (SELECT id, f.n, key, f.first_at AS at, k.at IS NOT NULL AS dated
              FROM found f JOIN seen k USING (id, key)
             WHERE f.first_at IS NOT NULL
             UNION ALL
            SELECT id, s.n, k.key, k.at, true FROM seen k JOIN sides s USING (id) WHERE k.at <@ s.span) k
     GROUP BY 1, 2, 3
), pieces AS (
    SELECT id, n, s.since, s.until, f.max, f.level, f.first_at, f.last_at, k.keys, coalesce(f.corrections, 0) AS corrections,
           coalesce(f.rows, 0) - coalesce(o.rows, 0) AS rows,
           coalesce(f.value, 0) - coalesce(o.value, 0) AS value,
           coalesce(f.total, 0) - coalesce(o.total, 0) AS total
      FROM sides s
      LEFT JOIN (SELECT id, n, sum(rows) AS rows, sum(value) AS value, sum(total) AS total, max(max) AS max,
                        (max(last))[3] AS level, min(first_at) AS first_at, max(last_at) AS last_at,
                        sum(corrections) AS corrections
                   FROM found GROUP BY 1, 2) f USING (id, n)
      LEFT JOIN (SELECT id, n, sum(rows) AS rows, sum(value) AS value, sum(total) AS total
                   FROM neighbours o JOIN sides s USING (id)
                  WHERE o.earliest <@ s.span
                  GROUP BY 1, 2) o USING (id, n)
      LEFT JOIN (SELECT id, n, json_agg(json_build_object('key', key, 'at', at, 'dated', dated, 'new', new)) AS keys
                   FROM keys WHERE n > 1 GROUP BY 1, 2) k USING (id, n)
)
SELECT json_build_object(
       'source', t.source, 'tenant', t.tenant_key, 'meter', t.meter, 'from_at', t.from_at, 'dimensions', t.dimensions,
       'aggregate', t.aggregate, 'mark', t.mark, 'found', p.pieces,
       'counted', json_build_object(
                  'rows', t.rows, 'value', t.value, 'total', t.total, 'first_at', t.earliest, 'last_at', t.last_at,
                  'level', CASE WHEN t.aggregate = 'last' THEN t.total
                                WHEN t.last[1] = extract(epoch FROM t.last_at) THEN t.last[2] END),
       'trimmed', t.source = 'usage'
                  AND t.edge <= (SELECT max(newest) FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND rows > 0))
  FROM torn t
  JOIN (SELECT id, json_agg(p ORDER BY n) AS pieces FROM pieces p GROUP BY id) p USING (id)
